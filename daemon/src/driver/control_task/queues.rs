//! The queues of the control task: requests and heartbeats wait apart from the messages of peers.

use std::future::poll_fn;
use std::task::Poll;

use tokio::sync::mpsc;

const QUEUES: usize = 3;

/// Queues served in turn: an input waits for one of each other queue at most, however many there are
#[derive(Debug)]
pub(crate) struct Queues<T, E> {
    requests: mpsc::Receiver<T>,
    events: mpsc::Receiver<E>,
    others: mpsc::Receiver<T>,
    /// Queue with the next turn
    next: usize,
}

impl<T: From<E>, E> Queues<T, E> {
    pub(crate) const fn new(
        requests: mpsc::Receiver<T>,
        events: mpsc::Receiver<E>,
        others: mpsc::Receiver<T>,
    ) -> Self {
        Self {
            requests,
            events,
            others,
            next: 0,
        }
    }

    /// Waits for the next input; none once all senders are gone
    ///
    /// Cancel-safe: an input is either returned or still in its queue.
    pub(crate) async fn recv(&mut self) -> Option<T> {
        poll_fn(|context| {
            let mut is_open = false;
            for at in self.turns() {
                let polled = match at {
                    0 => self.requests.poll_recv(context),
                    1 => self.events.poll_recv(context).map(|event| event.map(T::from)),
                    _ => self.others.poll_recv(context),
                };
                match polled {
                    Poll::Ready(Some(input)) => return Poll::Ready(Some(self.taken(at, input))),
                    Poll::Ready(None) => {}
                    Poll::Pending => is_open = true,
                }
            }
            if is_open { Poll::Pending } else { Poll::Ready(None) }
        })
        .await
    }

    /// Returns the next input, if there is one
    pub(crate) fn try_recv(&mut self) -> Option<T> {
        self.turns().find_map(|at| {
            let input = match at {
                0 => self.requests.try_recv(),
                1 => self.events.try_recv().map(T::from),
                _ => self.others.try_recv(),
            };
            Some(self.taken(at, input.ok()?))
        })
    }

    pub(crate) fn waiting_events(&self) -> usize {
        self.events.len()
    }

    fn turns(&self) -> impl Iterator<Item = usize> + use<T, E> {
        (self.next..self.next + QUEUES).map(|turn| turn % QUEUES)
    }

    fn taken(&mut self, at: usize, input: T) -> T {
        self.next = at + 1;
        input
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_queue_has_its_turn() {
        let (requests, heartbeats, others) = (mpsc::channel(100), mpsc::channel(100), mpsc::channel(100));
        let mut queues = Queues::new(requests.1, heartbeats.1, others.1);
        for _ in 0..50 {
            others.0.try_send("bytes").unwrap();
        }
        assert_eq!(queues.recv().await, Some("bytes"));
        requests.0.try_send("status").unwrap();
        assert_eq!(queues.try_recv(), Some("status"));
        for _ in 0..50 {
            requests.0.try_send("status").unwrap();
            heartbeats.0.try_send("heartbeat").unwrap();
        }
        let next: Vec<_> = (0..30).filter_map(|_| queues.try_recv()).collect();
        assert_eq!(next, ["heartbeat", "bytes", "status"].repeat(10));
    }

    #[tokio::test]
    async fn ends_once_all_senders_are_gone() {
        let (first, second) = (mpsc::channel::<u8>(1), mpsc::channel::<u8>(1));
        let mut queues = Queues::new(first.1, second.1, mpsc::channel(1).1);
        drop(first.0);
        second.0.try_send(1).unwrap();
        drop(second.0);
        assert_eq!((queues.recv().await, queues.recv().await), (Some(1), None));
    }
}
