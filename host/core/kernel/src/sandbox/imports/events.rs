//! The import `wit/events.wit`: events that subscribers get once the command has taken effect.

use std::sync::Arc;

use hostd_protocol::Rejection;
use hostd_protocol::cause::OverLimit;
use wasmtime::component::{WasmList, WasmStr};

use crate::sandbox::host::{Event, Interface, charge};

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap(
        "publish",
        |mut store, (topic, payload): (WasmStr, WasmList<u8>)| {
            let topic: Arc<str> = (&*topic.to_str(&store)?).into();
            let payload: Arc<[u8]> = payload.as_le_slice(&store).into();
            let bytes = topic.len() + payload.len();
            charge(&mut store, bytes)?;
            let scope = &mut store.data_mut().scope;
            let (task, _) = scope.writable()?;
            let plugin = Arc::clone(&task.plugin_name);
            let (limits, published) = (&task.limits, &mut task.published);
            if published.events >= limits.events_max {
                return Err(Rejection::from(OverLimit::Events).into());
            }
            published.events += 1;
            published.bytes += bytes as u64;
            if published.bytes > limits.event_bytes_max {
                return Err(Rejection::from(OverLimit::EventBytes).into());
            }
            scope.events.push(Event {
                plugin,
                topic,
                payload,
            });
            Ok(())
        },
    )
}
