//! The file `app.toml`.

use hostd_app::AppFile;

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "app_file",
    what: "no file causes a panic, an error has one line, and the environment dev inherits no URL",
    run,
    seeds,
    bytes_max: 2048,
    inputs: 2_000,
};

fn run(bytes: &[u8]) {
    match AppFile::parse("app.toml".as_ref(), bytes) {
        Ok(file) => {
            // A key can also be written with escapes, or in UTF-16.
            let may_have_dev = bytes.windows(3).any(|word| word == b"dev")
                || bytes.contains(&b'\\')
                || bytes.contains(&0);
            assert!(may_have_dev || file.dev().endpoints.iter().all(|it| !it.has_url()));
            drop((file.dev().warnings(), file.dev().unknown_names(&[])));
        }
        Err(error) => assert!(!error.to_string().contains('\n')),
    }
}

fn seeds() -> Vec<Vec<u8>> {
    [
        "name = 'a'\nrules = ['jwt:* call p.c {subject}']\n[plugins.p]\npath = '.'\nlimits.keys_max = '1K'\n\
         settings = { a = 0x1f, b = [1.5e3, inf, 2027-01-01], c.env = 'C' }\n[env.x]\nrules = 'b admin'\nplugins.p.settings.a = {}",
        "name = 'a'\nusers.u.secret.file = 's'\n[endpoints.e]\nurl = ['http://a']\nplugin = 'p'\nrate = '1/s'\nretry-for = '1h'\n\
         secret-header.A = 'f'\n[env.x.endpoints.e]\nurl.env = 'U'\nheader = { B = 'c' }",
    ]
    .map(Vec::from)
    .into()
}
