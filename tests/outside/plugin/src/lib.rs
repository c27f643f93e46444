//! Notes on a board. This plugin uses only what the manual shows, so it must compile unchanged with later SDKs.

use hostd_sdk::prelude::*;

#[derive(IntoReply)]
struct Note {
    name: String,
    text: String,
}

struct Board;

#[plugin(watched = [Watched::map("notes")])]
impl Board {
    /// Pins a note, for some time if one is given. Returns how many were pinned so far.
    #[write(example = "pin shopping milk")]
    fn pin(
        ctx: &Context,
        #[key] name: String,
        text: String,
        #[keyword("FOR")] time: Option<Duration>,
    ) -> i64 {
        ctx.map::<String, String>("notes").insert(&name, &text);
        if let Some(time) = time {
            ctx.timer(&name).set_after(time);
        }
        ctx.publish("pinned", &name);
        ctx.counter("pinned").add(1)
    }

    /// Takes a note off the board.
    #[write]
    fn unpin(ctx: &Context, #[key] name: String) -> Result<Note> {
        let text = ctx.map::<String, String>("notes").take(&name);
        match text {
            Some(text) => Ok(Note { name, text }),
            None => Err(Rejection::not_found(format!("there is no note {name}"))),
        }
    }

    /// The names of all notes.
    #[read]
    fn notes(view: &View) -> Vec<String> {
        view.map::<String, String>("notes").iter().keys().collect()
    }

    /// The time of a note is over.
    #[wake]
    fn remove(ctx: &Context, name: String) {
        ctx.map::<String, String>("notes").remove(&name);
    }
}
