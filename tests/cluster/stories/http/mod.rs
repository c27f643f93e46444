//! HTTP, as curl, browsers and hostile clients use it.

mod app;
mod browser;
mod dashboard;
mod exchanges;
mod health;
mod hostile;
mod identity;
mod keys;
mod numbers;
mod protocols;
mod rows;
mod typed;
