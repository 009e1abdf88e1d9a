//! The process itself: the privileges that it needs, and its end.

pub(crate) mod privileges;
pub(crate) mod shutdown;
