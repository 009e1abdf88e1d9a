//! Access control: a token, or a browser on this machine.

use std::net::IpAddr;

use data_encoding::BASE64;
use http::{HeaderMap, header};
use subtle::ConstantTimeEq as _;

/// Secret that browsers send as the parameter `token`, or as the password of HTTP basic authentication
///
/// It is no cookie: a browser would send that to every port of the host, also to those of other users.
#[derive(Clone)]
pub struct Token(String);

impl Token {
    /// Returns a token from the text of a file; none if it has fewer than 16 characters
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        (text.len() >= 16).then(|| Self(text.to_owned()))
    }

    fn is(&self, sent: &[u8]) -> bool {
        sent.ct_eq(self.0.as_bytes()).into()
    }

    fn is_sent_in(&self, headers: &HeaderMap) -> bool {
        let sent = || {
            let value = headers.get(header::AUTHORIZATION)?.as_bytes();
            let credentials = BASE64.decode(value.strip_prefix(b"Basic ")?).ok()?;
            let colon = credentials.iter().position(|byte| *byte == b':')?;
            Some(credentials.get(colon + 1..)?.to_vec())
        };
        sent().is_some_and(|password| self.is(&password))
    }
}

/// Reason for which a request is refused
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The password is missing or wrong
    Unauthorized,
    /// The parameter is wrong, as in the URL of an earlier run
    WrongToken,
    /// The address in the browser is no loopback address: a page of another site may have sent the request
    ForeignHost,
}

/// Checks a request, with the value of its parameter `token`
pub(crate) fn check(
    token: Option<&Token>,
    parameter: Option<&str>,
    headers: &HeaderMap,
) -> Result<(), Refusal> {
    match token {
        Some(token) if parameter.is_some_and(|sent| token.is(sent.as_bytes())) => Ok(()),
        Some(token) if token.is_sent_in(headers) => Ok(()),
        Some(_) if parameter.is_some() => Err(Refusal::WrongToken),
        Some(_) => Err(Refusal::Unauthorized),
        None if is_loopback(headers) => Ok(()),
        None => Err(Refusal::ForeignHost),
    }
}

/// Returns true if the browser was told a loopback address
///
/// Another site could give its own name the address 127.0.0.1 (DNS rebinding).
fn is_loopback(headers: &HeaderMap) -> bool {
    let Some(host) = headers.get(header::HOST).and_then(|host| host.to_str().ok()) else {
        return false;
    };
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let address = name.trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost") || address.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(name: header::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_str(value).unwrap())])
    }

    #[test]
    fn without_a_token_only_loopback_addresses_are_served() {
        for (host, is_served) in [
            ("127.0.0.1:6785", true),
            ("localhost:6785", true),
            ("LOCALHOST", true),
            ("[::1]:6785", true),
            ("127.8.9.1", true),
            ("192.168.1.1:6785", false),
            ("127.0.0.1.evil.example:6785", false),
            ("evil.example", false),
            ("", false),
        ] {
            let result = check(None, None, &headers(header::HOST, host));
            assert_eq!(result.is_ok(), is_served, "{host}");
        }
        assert_eq!(check(None, None, &HeaderMap::new()), Err(Refusal::ForeignHost));
    }

    #[test]
    fn a_token_is_the_password_of_any_user() {
        let token = Token::parse(" 0123456789abcdef\n").unwrap();
        for (credentials, is_valid) in [
            ("weave:0123456789abcdef", true),
            (":0123456789abcdef", true),
            ("weave:0123456789abcdeF", false),
            ("weave:", false),
            ("0123456789abcdef", false),
        ] {
            let value = format!("Basic {}", BASE64.encode(credentials.as_bytes()));
            let result = check(Some(&token), None, &headers(header::AUTHORIZATION, &value));
            assert_eq!(result.is_ok(), is_valid, "{credentials}");
        }
        for value in ["Basic", "Basic ?", "Bearer 0123456789abcdef"] {
            let result = check(Some(&token), None, &headers(header::AUTHORIZATION, value));
            assert_eq!(result, Err(Refusal::Unauthorized), "{value}");
        }
        let on_loopback = headers(header::HOST, "127.0.0.1");
        assert_eq!(
            check(Some(&token), None, &on_loopback),
            Err(Refusal::Unauthorized)
        );
    }

    #[test]
    fn a_token_is_a_parameter() {
        let token = Token::parse("0123456789abcdef");
        let on_loopback = headers(header::HOST, "127.0.0.1");
        assert_eq!(
            check(token.as_ref(), Some("0123456789abcdef"), &on_loopback),
            Ok(())
        );
        for wrong in ["", "0123456789abcde", "0123456789abcdef0"] {
            assert_eq!(
                check(token.as_ref(), Some(wrong), &on_loopback),
                Err(Refusal::WrongToken)
            );
        }
    }

    #[test]
    fn short_tokens_are_refused() {
        assert!(Token::parse("secret").is_none());
    }
}
