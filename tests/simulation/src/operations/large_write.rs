//! A client writes a large value and reads it back.

use crate::chance::Chance;
use crate::faults::Fault;
use crate::world::World;

/// Makes a log entry, and a reply, of up to 512 KiB.
pub(crate) struct LargeWrite;

impl Fault for LargeWrite {
    fn name(&self) -> &'static str {
        "large-write"
    }

    fn is_harmless(&self) -> bool {
        true
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, _for_ms: u64) {
        let value = "x".repeat(chance.within(64 << 10..=512 << 10) as usize);
        world.operator.act(world, "a large write", |client| {
            Box::pin(async move {
                client.call("kv.set", &["large", &value]).await?;
                client.call("kv.get", &["large"]).await?;
                client.call("kv.del", &["large"]).await.map(drop)
            })
        });
    }
}
