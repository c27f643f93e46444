//! `[site]` of `app.toml`: its deploy, and its origin. The gateway's tests have the cookie, and the machine's the migrations.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Cluster, WAIT_TIMEOUT, free_address, wait_for};

use crate::develop::Terminal;
use crate::support::http::{HttpResponse, ask, get};
use crate::support::{noise, story_with};

const OLD: &str = "/assets/index-AAAAAAA1.js";
const NEW: &str = "/assets/index-BBBBBBB2.js";

const NOT_ALLOWED: &str = "you are not allowed to do this";

const RULES: &str = "rules = ['default call web.*', 'default call ticket.*', 'default observe']";

/// A project whose build command copies `src` to `dist`.
fn project(directory: &Path, rules: &str) -> Result<PathBuf> {
    let (project, web) = (
        directory.join("project"),
        Artifacts::locate()?.plugin("web")?,
    );
    let site = "[site]\npath = 'dist'\nbuild = 'rm -rf dist && cp -R src dist && cp \"$HOSTCTL_BUILT_PLUGIN\" plugin.wasm && echo built'";
    let file = format!(
        "name = 'web'\n{rules}\nplugins.web.path = '{}'\n{site}",
        web.display()
    );
    write(&project, "/app.toml", &file)?;
    Ok(project)
}

fn write(project: &Path, path: &str, text: &str) -> Result<()> {
    let file = project.join(&path[1..]);
    std::fs::create_dir_all(file.parent().context("no folder")?)?;
    Ok(std::fs::write(file, text)?)
}

/// Starts nodes, and returns the address of each one's site.
fn start(cluster: &mut Cluster, nodes: u64) -> Result<Vec<String>> {
    let mut sites = Vec::new();
    for id in 1..=nodes {
        let mut launch = if id == 1 {
            cluster.launch(id)?
        } else {
            cluster.launch_joining(id)?
        };
        let site = free_address()?;
        launch.flags = vec![
            format!("--site-listen={}", site.port()),
            "--site-host=web=web.test".into(),
        ];
        let ready = cluster.start(launch)?;
        ensure!(ready.ends_with(&format!(" site={site}")), "{ready}");
        sites.push(site.to_string());
    }
    cluster.wait_voters(sites.len())?;
    Ok(sites)
}

/// Returns all that it prints.
fn deploy(cluster: &Cluster, project: &Path) -> Result<String> {
    let output = cluster
        .hostctl()
        .run(["deploy", &project.to_string_lossy(), "--yes"])?;
    ensure!(
        output.code == Some(0) && !output.stdout.contains("built"),
        "{output:?}"
    );
    Ok(output.stdout + &output.stderr)
}

/// Checks that a visitor does not read the advice, and that the operator of the first node does.
fn only_the_log_has(cluster: &mut Cluster, refused: &HttpResponse, advice: &str) -> Result<()> {
    ensure!(!refused.text().contains(advice), "{}", refused.text());
    let node = cluster.node(1)?;
    wait_for("the advice is logged", WAIT_TIMEOUT, || {
        node.log_since_start().contains(advice)
    })?;
    Ok(())
}

/// The property `deploy` of the answer to `hello`.
fn deploy_of(site: &str) -> Result<String> {
    let answers = over_socket(site, r#""op":"members""#)?;
    let (_, rest) = answers.split_once(r#""deploy":""#).context("no deploy")?;
    Ok(rest.chars().take_while(|it| *it != '"').collect())
}

fn wait_for_page(sites: &[String], text: &str) -> Result<()> {
    wait_for("every node serves the page", WAIT_TIMEOUT, || {
        sites
            .iter()
            .all(|site| get(site, "/").is_ok_and(|it| it.text() == text))
    })
    .map(drop)
}

/// Sends `METHOD PATH`, and checks the status.
fn send(site: &str, status: u16, line: &str, headers: &[(&str, &str)]) -> Result<HttpResponse> {
    let (method, path) = line.split_once(' ').context("no method")?;
    let answer = ask(site, method, path, headers, b"")?;
    ensure!(
        answer.status == status,
        "{line} {headers:?}: {} {}",
        answer.status,
        answer.text()
    );
    Ok(answer)
}

#[test]
fn every_node_serves_the_deployed_pages_and_old_pages_find_their_files() {
    story_with(&["ticket"], 0, |cluster| {
        let sites = start(cluster, 3)?;
        let project = project(cluster.directory(), RULES)?;
        let script = noise(100_000);
        for (path, text) in [
            ("/index.html", "first"),
            ("/docs/index.html", "docs"),
            ("/grüße 1.txt", ""),
            (OLD, "old"),
            ("/assets/report-2027-Jan.csv", "no hash"),
            (
                "/.vite/manifest.json",
                &format!(r#"{{"index.html": {{"file": "{}"}}}}"#, &OLD[1..]),
            ),
            ("/large.js", &script),
            ("/.env", "hidden"),
            ("/index.html~", "backup"),
            ("/index.html.swp", "backup"),
            ("/cafe\u{301}.txt", "menu"),
            ("/.well-known/security.txt", "contact"),
        ] {
            write(&project, &format!("/src{path}"), text)?;
        }
        for (link, to) in [
            ("outside", "../app.toml"),
            ("hidden", ".env"),
            ("circle", "."),
            ("inside.txt", "docs/index.html"),
        ] {
            std::os::unix::fs::symlink(to, project.join("src").join(link))?;
        }
        let printed = deploy(cluster, &project)?;
        ensure!(
            printed.contains("+ site web: 10 files") && printed.matches("is left out").count() == 6,
            "{printed}"
        );
        let built = project.join("plugin.wasm");
        let schema = cluster
            .hostctl()
            .ok(["plugin", "schema", &built.to_string_lossy()])?;
        ensure!(
            schema.contains("post-answer"),
            "the build did not get the plugin: {schema}"
        );
        wait_for_page(&sites, "first")?;
        files_are_served(&sites[1], &script)?;
        ensure!(deploy(cluster, &project)?.contains("web is up to date"));

        let first = deploy_of(&sites[0])?;
        std::fs::remove_file(project.join(format!("src{OLD}")))?;
        std::fs::remove_dir_all(project.join("src/docs"))?;
        write(&project, &format!("/src{NEW}"), "new")?;
        write(&project, "/src/index.html", "second")?;
        let printed = deploy(cluster, &project)?;
        ensure!(
            printed.contains("~ site web") && printed.contains("uploading 9 B"),
            "{printed}"
        );
        for site in &sites {
            ensure!(get(site, NEW)?.text() == "new" && get(site, OLD)?.text() == "old");
            send(site, 404, "GET /docs/index.html", &[])?;
            ensure!(deploy_of(site)? != first);
        }
        cluster
            .hostctl()
            .ok(["plugin", "rollback", "web", "--pages"])?;
        wait_for_page(&sites, "first")?;
        ensure!(deploy_of(&sites[2])? == first);

        cluster.node(1)?.kill()?;
        cluster.node(2)?.kill()?;
        ensure!(
            get(&sites[2], "/large.js")?.text() == script && get(&sites[2], NEW)?.text() == "new"
        );
        Ok(())
    });
}

#[test]
fn a_rollback_takes_back_the_plugin_the_rules_and_the_pages_of_a_deploy() {
    story_with(&["ticket"], 0, |cluster| {
        let site = &start(cluster, 1)?[0];
        let (hostctl, project) = (cluster.hostctl(), cluster.directory().join("project"));
        let declare = |fixture: &str, command: &str| {
            let file = format!(
                "name = 'club'\nrules = ['default call members.{command}']\nplugins.members.path = '{}'\nsite.path = 'pages'\n\
                 endpoints.mail = {{ url.file = 'url', plugin = 'members' }}",
                Artifacts::locate()?.plugin(fixture)?.display()
            );
            write(
                &project,
                "/url",
                &format!("http://127.0.0.1:1/hunter2-{command}"),
            )?;
            write(&project, "/pages/index.html", fixture)?;
            write(&project, "/app.toml", &file)?;
            hostctl.ok([
                "deploy",
                &project.to_string_lossy(),
                "--yes",
                "--allow-breaking",
            ])
        };
        let visit = || {
            let json = [("Content-Type", "application/json")];
            let found = ask(
                site,
                "POST",
                "/v1/call/members/find",
                &json,
                br#"["A", "bo@x"]"#,
            )?;
            Ok::<_, anyhow::Error>((found.status, get(site, "/")?.text()))
        };
        declare("members", "find")?;
        hostctl.call(&["member", "1", "A", "bo@x", "owner"])?;
        let first = hostctl.run(["rollback", "--yes"])?;
        ensure!(
            first.code == Some(4) && first.stderr.contains("has no deploy to take back"),
            "{first:?}"
        );

        let mistakes = [
            "/robots.txt",
            "/customers.csv",
            "/assets/report-20270104.csv",
        ];
        for path in mistakes.into_iter().chain([NEW]) {
            write(&project, &format!("/pages{path}"), "bad")?;
        }
        for is_by_hand_first in [false, true] {
            declare("members-loose", "starting")?;
            let plan = hostctl.ok(["rollback", "--dry-run"])?;
            for line in [
                " by admin:\n~ plugin members: 1.0.0",
                "+ rule default call members.find",
                "~ endpoint mail",
                "~ site members",
            ] {
                ensure!(plan.contains(line) && !plan.contains("hunter2"), "{plan}");
            }
            hostctl.run(["rollback"])?.refused(2, "usage")?;
            ensure!(visit()? == (403, "members-loose".into()), "{:?}", visit()?);
            if is_by_hand_first {
                let told = hostctl.run(["plugin", "rollback", "members"])?;
                let note = "also changed access rules and endpoints, and these stay; `hostctl rollback club`";
                ensure!(
                    told.code == Some(0) && told.stderr.contains(note),
                    "{told:?}"
                );
                ensure!(get(site, mistakes[0])?.status == 404);
            }
            let done = hostctl.run(["rollback", "club", "--yes", "-o", "json"])?;
            ensure!(
                done.stdout.contains(r#""result":"rolled back""#)
                    && !done.stdout.contains("hunter2"),
                "{done:?}"
            );
            ensure!(visit()? == (200, "members".into()), "{:?}", visit()?);
            for path in mistakes {
                ensure!(get(site, path)?.status == 404, "{path} is still served");
            }
            ensure!(get(site, NEW)?.text() == "bad");
        }
        Ok(())
    });
}

fn files_are_served(site: &str, script: &str) -> Result<()> {
    let page = send(site, 200, "GET /users/ann.b?c", &[("Accept", "text/html")])?;
    ensure!(page.text() == "first" && page.header("cache-control") == Some("no-cache"));
    ensure!(page.header("content-type") == Some("text/html; charset=utf-8"));
    ensure!(
        page.header("content-security-policy")
            .is_some_and(|it| !it.contains("sandbox"))
    );
    ensure!(
        get(site, OLD)?
            .header("cache-control")
            .is_some_and(|it| it.contains("immutable"))
    );
    ensure!(get(site, "/assets/report-2027-Jan.csv")?.header("cache-control") == Some("no-cache"));
    ensure!(send(site, 307, "GET /docs?a", &[])?.header("location") == Some("/docs/?a"));
    for (path, text) in [
        ("/docs/", "docs"),
        ("/inside.txt", "docs"),
        ("/caf%C3%A9.txt", "menu"),
        ("/cafe%CC%81.txt", "menu"),
        ("/gr%C3%BC%C3%9Fe%201.txt", ""),
        ("/.well-known/security.txt", "contact"),
    ] {
        ensure!(send(site, 200, &format!("GET {path}"), &[])?.text() == text);
    }
    let by_script = [("Sec-Fetch-Mode", "cors"), ("Sec-Fetch-Dest", "script")];
    for path in [
        "/.env",
        "/index.html~",
        "/index.html.swp",
        "/outside",
        "/hidden",
        "/circle/large.js",
        "/../app.toml",
        "/missing.js",
    ] {
        send(site, 404, &format!("GET {path}"), &by_script)?;
    }
    for path in [
        "/assets/missing.js",
        "/api/missing",
        "/v1/call/ticket/ticket",
    ] {
        send(
            site,
            404,
            &format!("GET {path}"),
            &[("Accept", "text/html")],
        )?;
    }
    send(site, 405, "POST /large.js", &[])?;

    let plain = get(site, "/large.js")?;
    ensure!(
        plain.text() == script
            && plain.header("content-type") == Some("text/javascript; charset=utf-8")
    );
    let tag = plain.header("etag").context("no tag")?;
    ensure!(
        send(site, 304, "GET /large.js", &[("If-None-Match", tag)])?
            .body
            .is_empty()
    );
    let head = send(site, 200, "HEAD /large.js", &[])?;
    ensure!(
        head.body.is_empty() && head.header("content-length") == plain.header("content-length")
    );
    let part = send(
        site,
        206,
        "GET /large.js",
        &[("Range", "bytes=16380-40000"), ("Accept-Encoding", "br")],
    )?;
    ensure!(part.text() == script[16_380..=40_000]);
    send(site, 416, "GET /large.js", &[("Range", "bytes=900000-")])?;
    for (accepted, coding) in [("gzip, br", "br"), ("br;q=0.0, gzip;q=0.5", "gzip")] {
        let small = send(
            site,
            200,
            "GET /large.js",
            &[("Accept-Encoding", accepted), ("If-None-Match", tag)],
        )?;
        ensure!(
            small.header("content-encoding") == Some(coding) && small.body.len() < script.len()
        );
    }
    Ok(())
}

#[test]
fn a_site_has_only_its_plugin_and_serves_no_admin() {
    story_with(&["ticket"], 0, |cluster| {
        let (site, node) = (&start(cluster, 1)?[0], &cluster.address(1)?);
        let refused = send(site, 403, "GET /", &[])?;
        only_the_log_has(cluster, &refused, "neither a password nor access rules")?;
        let open = project(cluster.directory(), "")?;
        write(&open, "/src/index.html", "page")?;
        ensure!(deploy(cluster, &open)?.contains("refuses everybody"));
        let refused = send(site, 403, "GET /api/files/a", &[])?;
        only_the_log_has(cluster, &refused, "needs access rules")?;

        deploy(cluster, &project(cluster.directory(), RULES)?)?;
        let html = [("Content-Type", "text/html")];
        ensure!(ask(site, "PUT", "/api/files/a", &html, b"<script></script>")?.status == 204);
        for (address, host) in [(site, "localhost"), (node, "web.test")] {
            let host = [("Host", host), ("Accept", "application/json")];
            let upload = send(address, 200, "GET /api/files/a", &host)?;
            ensure!(
                upload
                    .header("content-security-policy")
                    .is_some_and(|it| it.starts_with("sandbox"))
            );
            ensure!(send(address, 200, "GET /", &host)?.text() == "page");
            ensure!(send(address, 200, "GET /readyz?verbose", &host)?.text() == "ok\n");
            send(address, 200, "POST /v1/call/web/say?arg=a", &host)?;
            for line in [
                "GET /metrics",
                "GET /v1/status",
                "GET /dashboard/main.js",
                "GET /app/ticket/a",
                "POST /v1/call/ticket/ticket",
            ] {
                send(address, 404, line, &host)?;
            }
        }
        send(site, 200, "GET /app/web/files/a", &[])?;
        send(node, 200, "GET /v1/status", &[])?;
        send(
            site,
            403,
            "GET /api/files/a",
            &[
                ("Sec-Fetch-Dest", "script"),
                ("Sec-Fetch-Site", "same-origin"),
            ],
        )?;
        ensure!(send(site, 307, "GET /api", &[])?.header("location") == Some("/api/"));
        for (location, sent) in [
            ("/app/web/files/a", "/api/files/a"),
            ("files/a", "files/a"),
            ("/done", "/done"),
        ] {
            let line = format!("GET /api/answer?status=302&name=location&value={location}");
            ensure!(send(site, 302, &line, &[])?.header("location") == Some(sent));
        }
        let document = get(site, "/openapi.json")?.json()?;
        ensure!(
            document["servers"][0]["url"] == "/api" && document["paths"]["/refuse"].is_object(),
            "{document}"
        );
        only_the_plugin_is_on_the_socket(site)?;
        a_login_becomes_a_cookie(site, node)?;

        cluster
            .hostctl()
            .ok(["policy", "allow", "default", "admin"])?;
        let refused = send(site, 403, "GET /api/files/a", &[])?;
        only_the_log_has(cluster, &refused, "serves no admins")
    });
}

fn a_login_becomes_a_cookie(site: &str, node: &str) -> Result<()> {
    let cookie = |address, token: &str, headers: &[(&str, &str)]| {
        let line = format!("POST /app/web/answer?status=204&name=hostd-login&value={token}");
        let answer = send(address, 204, &line, headers)?;
        ensure!(answer.header("hostd-login").is_none());
        anyhow::Ok(answer.header("set-cookie").unwrap_or_default().to_owned())
    };
    let local = cookie(site, "hostd_login_a", &[])?;
    ensure!(
        local.starts_with("hostd-web-")
            && local.ends_with("=hostd_login_a; Path=/; Max-Age=34560000; HttpOnly; SameSite=Lax"),
        "{local}"
    );
    // The second comes through a proxy that replaces the host.
    for header in [("Host", "blog.test"), ("Origin", "https://web.test")] {
        let public = cookie(site, "hostd_login_a", &[header])?;
        ensure!(public == format!("__Host-{local}; Secure"), "{public}");
    }
    ensure!(cookie(site, "", &[])?.contains("=; Path=/; Max-Age=0;"));
    ensure!(cookie(node, "hostd_login_a", &[])?.is_empty());

    let json = [("Content-Type", "application/json")];
    for body in [
        r#"["204","Hostd-Login","hostd_login_a"]"#,
        r#"{"status":204,"name":"hostd-login","value":"hostd_login_a"}"#,
    ] {
        for address in [site, node] {
            let reply = ask(
                address,
                "POST",
                "/v1/call/web/post-answer",
                &json,
                body.as_bytes(),
            )?;
            let has_token = reply.text().contains("hostd_login_a");
            ensure!(
                reply.status == 200 && has_token == (address == node),
                "{}",
                reply.text()
            );
        }
    }
    Ok(())
}

#[test]
fn a_cookie_lasts_as_long_as_its_login_and_an_invalid_one_is_audited() {
    story_with(&["accounts"], 0, |cluster| {
        let (site, node) = (&start(cluster, 1)?[0], &cluster.address(1)?);
        let rules = "rules = ['default call web.*', 'default call accounts.*']";
        let project = project(cluster.directory(), rules)?;
        write(&project, "/src/index.html", "page")?;
        deploy(cluster, &project)?;

        let token = send(
            node,
            200,
            "POST /app/accounts/enter?user=42&seconds=3600",
            &[],
        )?
        .json()?;
        let token = token.as_str().context("no token")?;
        let line = format!("POST /api/answer?status=204&name=hostd-login&value={token}");
        let answer = send(site, 204, &line, &[])?;
        let cookie = answer.header("set-cookie").context("no cookie")?;
        let age = cookie
            .split("; ")
            .find_map(|it| it.strip_prefix("Max-Age="));
        ensure!(
            (3_000..=3_602).contains(&age.context("no age")?.parse::<u32>()?),
            "{cookie}"
        );

        let name = cookie.split('=').next().unwrap_or_default();
        let invalid = format!("{name}=hostd_login_0123abcd");
        let answer = send(site, 200, "GET /api/count", &[("Cookie", &invalid)])?;
        ensure!(answer.header("set-cookie").is_none());
        let file = cluster.data().join("node-1/refused.log");
        let refused = || std::fs::read_to_string(&file).unwrap_or_default();
        wait_for("the line", WAIT_TIMEOUT, || {
            refused().contains("the cookie is ignored")
        })?;
        ensure!(!refused().contains("0123abcd"));

        for answer in [answer, get(node, "/app/web/count")?] {
            // The cache of nginx 1.22 reads only the last line.
            let last = answer.headers.iter().rfind(|it| it.0 == "vary");
            let varies: Vec<_> = last.iter().flat_map(|it| it.1.split(", ")).collect();
            let needed = [
                "Authorization",
                "Origin",
                "Sec-Fetch-Site",
                "Sec-Fetch-Dest",
            ];
            ensure!(needed.iter().all(|it| varies.contains(it)), "{varies:?}");
        }
        for (status, condition) in [
            (200, ("Accept", "*/*")),
            (304, ("If-None-Match", "*")),
            (416, ("Range", "bytes=9999-")),
        ] {
            let answer = send(
                site,
                status,
                "GET /api/echo/a",
                &[("X-Note", "a"), condition],
            )?;
            let varies = answer.header("vary").unwrap_or_default();
            ensure!(varies.contains("x-note"), "{status}: {varies}");
        }
        Ok(())
    });
}

const SITE_RULES: &str = r#"
fallback = "200.html"
[site.redirects]
"/old" = "/new#top"
"/find" = "/new?x=1#top"
"/moved/*" = { to = "/:splat", status = 302 }
[site.headers."/*"]
X-Robots-Tag = "all"
Cache-Control = "max-age=60"
Vary = "X-Theme"
[site.headers."/*.html"]
X-Robots-Tag = "none"
[site.types]
"/.well-known/webfinger" = "application/jrd+json"
"#;

#[test]
fn a_site_has_a_fallback_redirects_headers_and_types_until_a_rollback() {
    story_with(&["ticket"], 0, |cluster| {
        let (site, project) = (&start(cluster, 1)?[0], project(cluster.directory(), RULES)?);
        let types = [
            ("/.well-known/webfinger", "application/jrd+json"),
            (
                "/.well-known/apple-app-site-association",
                "application/json",
            ),
        ];
        for path in ["/index.html", "/200.html", types[0].0, types[1].0] {
            write(&project, &format!("/src{path}"), path)?;
        }
        deploy(cluster, &project)?;
        let file = std::fs::read_to_string(project.join("app.toml"))? + SITE_RULES;
        write(
            &project,
            "/app.toml",
            &file.replace("200.html", "none.html"),
        )?;
        let refused = cluster
            .hostctl()
            .run(["deploy", &project.to_string_lossy(), "--yes"])?;
        ensure!(refused.stderr.contains("no such file"), "{refused:?}");
        write(&project, "/app.toml", &file)?;
        let plan = deploy(cluster, &project)?;
        ensure!(
            plan.contains("fallback /200.html (200), 3 redirects, 4 headers, 1 type"),
            "{plan}"
        );

        let page = send(site, 200, "GET /deep/link", &[])?;
        ensure!(page.text() == "/200.html" && page.header("cache-control") == Some("no-cache"));
        ensure!(page.header("x-robots-tag") == Some("none"));
        ensure!(
            page.header("vary")
                .is_some_and(|it| it.contains("Sec-Fetch-Mode"))
        );
        for (path, kind) in types {
            let file = get(site, path)?;
            let sent =
                ["content-type", "cache-control", "x-robots-tag", "vary"].map(|it| file.header(it));
            ensure!(
                sent == [kind, "max-age=60", "all", "Accept-Encoding, X-Theme"].map(Some),
                "{sent:?}"
            );
        }
        ensure!(get(site, "/api/count")?.header("x-robots-tag").is_none());
        for (path, status, location) in [
            ("/old/?a=1", 301, Some("/new?a=1#top")),
            ("/find?a=1", 301, Some("/new?x=1&a=1#top")),
            ("/moved", 302, Some("/")),
            ("/moved/a/%C3%BC%0D%0A%3F", 302, Some("/a/%C3%BC%0D%0A%3F")),
            ("/moved/%5Cother.test", 302, Some("/%5Cother.test")),
            ("/moved//other.test", 404, None),
            ("/moved/%2Fother.test", 404, None),
            ("/moved/%2E%2E/a", 404, None),
            ("/.hostd-rules", 404, None),
        ] {
            let answer = send(site, status, &format!("GET {path}"), &[])?;
            ensure!(answer.header("location") == location, "{path}");
        }

        cluster.hostctl().ok(["rollback", "--yes"])?;
        let page = send(site, 200, "GET /old", &[])?;
        ensure!(page.text() == "/index.html" && page.header("x-robots-tag").is_none());
        Ok(())
    });
}

const FORM: (&str, &str) = ("Content-Type", "application/x-www-form-urlencoded");

#[test]
fn forms_and_callbacks_reach_a_route_and_no_large_body_or_password_the_log() {
    story_with(&["accounts"], 0, |cluster| {
        let (site, node) = (&start(cluster, 1)?[0], &cluster.address(1)?);
        let (project, forms) = (
            cluster.directory().join("project"),
            Artifacts::locate()?.plugin("forms")?,
        );
        let rules = "rules = ['default call forms.*', 'default call accounts.*', 'jwt::accounts:* call forms.*', 'default observe']";
        let file = format!(
            "name = 'forms'\n{rules}\nplugins.forms.path = '{}'\n[site]",
            forms.display()
        );
        write(&project, "/app.toml", &file)?;
        deploy(cluster, &project)?;

        let body = b"name=ann&password=unmistakable+words";
        ensure!(ask(site, "POST", "/api/users", &[FORM], body)?.status == 204);
        let parts = [("Content-Type", "multipart/form-data; boundary=x")];
        ensure!(ask(site, "POST", "/api/users", &parts, b"--x")?.status == 415);
        let large = "oversized".repeat(8_000);
        let profile = format!(r#"{{"name":"{large}","wants_news":true,"tags":[]}}"#);
        let json = [("Content-Type", "application/json")];
        for (path, body) in [
            ("/api/profile", profile.clone()),
            // This client reads only when it has sent all.
            ("/api/users", large.repeat(170)),
            ("/v1/call/forms/profile", format!(r#"{{"body":{profile}}}"#)),
            ("/v1/call/forms/short", format!(r#"["{large}","a"]"#)),
        ] {
            ensure!(
                ask(site, "POST", path, &json, body.as_bytes())?.status == 413,
                "{path}"
            );
        }
        ensure!(
            ask(
                site,
                "PUT",
                "/api/long",
                &[],
                "accepted".repeat(9_000).as_bytes()
            )?
            .status
                == 200
        );
        let journal = std::fs::read(cluster.data().join("node-1/log.journal"))?;
        let journal = String::from_utf8_lossy(&journal[..journal.len().min(8 << 20)]);
        let logged = ["acceptedaccepted", "oversizedoversized", "unmistakable"]
            .map(|it| journal.contains(it));
        ensure!(logged == [true, false, false], "{logged:?}");

        let refused = ask(site, "PUT", "/api/short/a", &[], b"12345")?;
        only_the_log_has(cluster, &refused, "body_bytes_max")?;
        let refused = ask(site, "POST", "/api/profile", &[FORM], b"name=a&submit=Save")?;
        only_the_log_has(cluster, &refused, "ignore-unknown")?;
        let trapped = send(site, 422, "DELETE /api/users/ann?status=409", &[])?;
        only_the_log_has(cluster, &trapped, "commit_on_error")?;

        let enter = "POST /app/accounts/enter?user=42&seconds=3600";
        let token = send(node, 200, enter, &[])?.json()?;
        let grant = format!("state=1&token={}", token.as_str().context("no token")?);
        let foreign = [
            FORM,
            ("Origin", "https://provider.test"),
            ("Sec-Fetch-Site", "cross-site"),
        ];
        let answer = ask(site, "POST", "/api/callback", &foreign, grant.as_bytes())?;
        let cookie = answer.header("set-cookie").context(answer.text())?;
        let cookie = ("Cookie", cookie.split(';').next().unwrap_or_default());
        let own = [FORM, cookie, ("Sec-Fetch-Site", "same-origin")];
        ensure!(
            send(site, 200, "POST /api/whoami", &own)?
                .text()
                .ends_with(":42")
        );
        let link = [FORM, cookie, foreign[2], ("Sec-Fetch-Dest", "document")];
        for (address, headers) in [
            (site, &own[..]),
            (site, &own[..2]),
            (site, &link),
            (node, &foreign),
        ] {
            let answer = ask(
                address,
                "POST",
                "/app/forms/callback",
                headers,
                grant.as_bytes(),
            )?;
            ensure!(answer.text() == "default", "{headers:?}: {}", answer.text());
        }
        for address in [site, node] {
            send(address, 403, "POST /app/forms/whoami", &link)?;
            send(address, 403, "POST /v1/call/forms/callback", &link)?;
        }
        let callback = get(site, "/openapi.json")?.json()?["paths"]["/callback"]["post"].take();
        ensure!(
            callback["requestBody"]["content"][FORM.1].is_object(),
            "{callback}"
        );
        Ok(())
    });
}

/// Sends `hello` and one request, and returns all that the node answers.
fn over_socket(site: &str, request: &str) -> Result<String> {
    use std::io::{Read as _, Write as _};
    let handshake = format!(
        "GET /v1/socket HTTP/1.1\r\nHost: {site}\r\nOrigin: http://{site}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    );
    let message = format!(
        "{:125}",
        format!(r#"[{{"id":1,"op":"hello"}},{{"id":2,{request}}}]"#)
    );
    // A text frame with a mask of zeros, and an empty one, after which the node closes the connection.
    let frames = [
        &[0x81, 0x80 | 0x7d, 0, 0, 0, 0],
        message.as_bytes(),
        &[0x81, 0x80, 0, 0, 0, 0],
    ]
    .concat();
    let (mut socket, mut answers) = (crate::support::http::dial(site)?, Vec::new());
    socket.write_all(&[handshake.as_bytes(), &frames].concat())?;
    socket.read_to_end(&mut answers)?;
    Ok(String::from_utf8_lossy(&answers).into_owned())
}

fn only_the_plugin_is_on_the_socket(site: &str) -> Result<()> {
    use std::io::{Read as _, Write as _};
    let mut redis = crate::support::http::dial(site)?;
    redis.write_all(b"*1\r\n$4\r\nPING\r\n")?;
    let mut refusal = String::new();
    redis.read_to_string(&mut refusal)?;
    ensure!(refusal.contains("serves only a site"), "{refusal}");

    for (request, expected) in [
        (
            r#""op":"call","command":"web.say","args":["a"]"#,
            r#""id":2,"result""#,
        ),
        (
            r#""op":"call","command":"post-answer","args":["204","hostd-login","hostd_login_a"]"#,
            r#""headers":[]"#,
        ),
        (r#""op":"call","command":"ticket""#, "unknown_command"),
        (
            r#""op":"call","command":"ticket.ticket""#,
            "unknown_command",
        ),
        (
            r#""op":"call","plugin":"ticket","command":"ticket""#,
            "serves only the plugin",
        ),
        (
            r#""op":"watch","plugin":"ticket""#,
            "serves only the plugin",
        ),
    ] {
        let answers = over_socket(site, request)?;
        ensure!(
            answers.contains(expected) && answers.contains(r#""members":[]"#),
            "{request}: {answers}"
        );
    }
    Ok(())
}

#[test]
fn a_site_tells_visitors_what_is_missing_and_a_deploy_what_nodes_need() {
    story_with(&["ticket"], 0, |cluster| {
        let (site, node) = (&start(cluster, 1)?[0], &cluster.address(1)?);
        let project = project(cluster.directory(), RULES)?;
        write(&project, "/src/index.html", "home")?;
        write(&project, "/src/404.html", "lost")?;
        let printed = deploy(cluster, &project)?;
        ensure!(
            printed.contains("--site-listen") && !printed.contains("down"),
            "{printed}"
        );
        for header in [("Range", "bytes=0-1"), ("If-None-Match", "*")] {
            ensure!(send(site, 404, "GET /nowhere", &[header])?.text() == "lost");
        }
        ensure!(send(site, 200, "GET /", &[])?.text() == "home");

        let second = cluster.directory().join("second");
        let file = format!(
            "name = 'second'\nplugins.ticket.path = '{}'\n[site]",
            Artifacts::locate()?.plugin("ticket")?.display()
        );
        write(&second, "/app.toml", &file)?;
        let plan = cluster
            .hostctl()
            .run(["deploy", &second.to_string_lossy(), "--dry-run"])?;
        ensure!(
            plan.stdout.contains("takes the site of web down"),
            "{plan:?}"
        );

        let closed = self::project(cluster.directory(), "rules = ['default call web.say']")?;
        ensure!(!deploy(cluster, &closed)?.contains("--site-listen"));
        let refused = send(site, 401, "GET /api/count", &[("Cookie", "a=b")])?;
        ensure!(refused.json()?["code"] == "unauthenticated");
        only_the_log_has(cluster, &refused, "`default call web.count`")?;
        ensure!(
            refused
                .header("www-authenticate")
                .is_some_and(|it| it.starts_with("Bearer"))
        );
        for line in ["GET /v1/call/web/count", "GET /v1/live/web/count"] {
            let refused = send(site, 403, line, &[])?.json()?;
            ensure!(refused["message"] == NOT_ALLOWED, "{refused}");
        }
        let answers = over_socket(site, r#""op":"read","command":"count""#)?;
        ensure!(answers.contains(NOT_ALLOWED), "{answers}");
        let at_node = send(node, 403, "GET /app/web/count", &[])?;
        ensure!(at_node.text().contains("hostctl policy allow"));
        Ok(())
    });
}

#[test]
fn hostd_dev_serves_the_api_to_the_proxy_of_a_dev_server() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let project = project(directory.path(), RULES)?;
    let file = std::fs::read_to_string(project.join("app.toml"))? + SITE_RULES;
    write(&project, "/app.toml", &file)?;
    let terminal = Terminal::open_in(
        &Artifacts::locate()?,
        &project,
        &["--listen", &free_address()?.to_string()],
    )?;
    let line = terminal.wait_for("site: http://")?;
    let site = line.rsplit('/').next().unwrap_or_default();
    ensure!(
        send(site, 404, "GET /", &[])?
            .text()
            .contains("has no pages")
    );
    send(site, 301, "GET /old", &[])?;
    // With `changeOrigin`, the proxy replaces the host and passes the origin on.
    send(
        site,
        200,
        "POST /v1/call/web/say?arg=a",
        &[("Origin", "http://localhost:5173")],
    )?;
    send(
        site,
        403,
        "POST /v1/call/web/say?arg=a",
        &[("Origin", "https://other.test")],
    )
    .map(drop)
}
