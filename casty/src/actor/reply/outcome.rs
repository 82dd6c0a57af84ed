//! Handlers that return a `Result`.

/// Splits a `Result`, even if it is written as a type alias.
#[diagnostic::on_unimplemented(
    message = "the reply type `{Self}` is called `Result` but is not one",
    label = "not a `Result`",
    note = "give the type another name: the `Result` of a handler is split into the caller's value and its error"
)]
pub trait IntoOutcome {
    /// The value that the caller gets on success.
    type Ok;
    /// The error that the caller gets otherwise.
    type Error;

    /// Returns the same value as a `Result`.
    fn into_outcome(self) -> Result<Self::Ok, Self::Error>;

    /// Returns the error, if there is one.
    fn error(&self) -> Option<&Self::Error> {
        None
    }
}

impl<T, E> IntoOutcome for Result<T, E> {
    type Ok = T;
    type Error = E;

    fn into_outcome(self) -> Self {
        self
    }

    #[inline]
    fn error(&self) -> Option<&E> {
        self.as_ref().err()
    }
}
