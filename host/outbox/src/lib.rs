//! Sends the HTTP requests of the outbox while this node leads, and logs their responses.
