//! How a tool reports while it works. The caller decides how that is shown.

/// Receives the messages of a tool. They may contain text of a plugin or a server, with any characters.
pub trait Observer: Sync {
    /// Something that the user should know.
    fn note(&self, message: &str);

    /// Something that the user may have to act on.
    fn warn(&self, message: &str);

    /// A long step begins.
    fn start(&self, message: &str) -> Box<dyn Progress>;

    /// A long step begins, whose current message can be asked for at any time.
    fn poll(&self, message: Box<dyn Fn() -> String + Send>) -> Box<dyn Progress>;
}

/// A long step. It ends when this is dropped.
pub trait Progress {
    /// Replaces the message of the step.
    fn set(&self, message: &str);
}

#[cfg(test)]
pub(crate) struct Silent;

#[cfg(test)]
impl Observer for Silent {
    fn note(&self, _: &str) {}

    fn warn(&self, _: &str) {}

    fn start(&self, _: &str) -> Box<dyn Progress> {
        Box::new(Self)
    }

    fn poll(&self, _: Box<dyn Fn() -> String + Send>) -> Box<dyn Progress> {
        Box::new(Self)
    }
}

#[cfg(test)]
impl Progress for Silent {
    fn set(&self, _: &str) {}
}
