//! The console behind nginx: with the documented recipe, with the defaults of nginx, and with `Host $host`.

use super::*;

const RECIPE: &str = include_str!("../../../../docs/deploy/console.nginx.conf");
const MANUAL: &str = include_str!("../../../../docs/console.md");

/// Starts nginx as a single process in front of a console, and returns its address.
async fn nginx(cluster: &Cluster, console: &str) -> (Child, String) {
    let recipe = RECIPE.replace("127.0.0.1:8080", console);
    let locations = format!(
        "{recipe}
        location /default/ {{ proxy_pass http://{console}/; }}
        location /host/ {{ proxy_pass http://{console}/; proxy_set_header Host $host; }}"
    );
    nginx_with(cluster, &locations).await
}

/// `OWN_ADDRESS` in the locations stands for the address that this returns.
async fn nginx_with(cluster: &Cluster, locations: &str) -> (Child, String) {
    let addr = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let locations = locations.replace("OWN_ADDRESS", &addr);
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path {it};")).concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
        http {{ access_log off; {paths} server {{ listen {addr};
            {locations}
        }} }}"
    );
    std::fs::write(cluster.folder.join("nginx.conf"), config).unwrap();
    std::fs::write(cluster.folder.join("console.htpasswd"), "ana:{PLAIN}secret\n").unwrap();
    let (process, _) = cluster.spawn(r#"env PATH="$PATH:/usr/sbin" nginx -p "$PWD" -c nginx.conf"#);
    until("nginx listens", async || TcpStream::connect(&addr).await.map(drop).map_err(|it| it.to_string())).await;
    (process, addr)
}

#[tokio::test]
#[ignore = "needs chromium and nginx"]
async fn behind_nginx_it_works_with_a_token_and_refuses_without() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let (_console, urls) = start(&cluster, "").await;
    let mut browser = Browser::start(&cluster.folder).await;
    let (_nginx, addr) = nginx(&cluster, parts(&urls["url"]).0).await;
    for path in ["default", "host"] {
        assert_eq!(status((&addr, ""), &format!("GET /{path}/api/scopes"), "").await, 401);
    }
    browser.open(&format!("http://ana:secret@{addr}/console/")).await;
    // The refusals of the console must not make the browser forget the password.
    browser.shows("needs its token").await;
    browser.press("mistyped\n").await;
    browser.shows("That token is wrong").await;
    browser.press(&format!("{}\n", parts(&urls["url"]).1)).await;
    browser.shows("30 children on 1 member").await;

    let (_console, urls) =
        start(&cluster, "--allow-changes --allow-host ops.example --trust-user-header X-Forwarded-User").await;
    let (console, token) = parts(&urls["url_for_changes"]);
    let (_nginx, addr) = nginx(&cluster, console).await;
    for path in ["default", "host"] {
        let request = format!("POST /{path}/api/change");
        let headers = "host: ops.example:81\r\norigin: http://ops.example:81";
        for (token, expected) in [("", 401), (token, 200)] {
            assert_eq!(status((&addr, token), &request, headers).await, expected, "{path}");
        }
    }
    browser.open(&format!("http://ana:secret@{addr}/console#token={token}")).await;
    browser.shows("30 children on 1 member").await;
    browser.evaluate("location.hash = '#/child?id=job-2'").await;
    browser.shows("ARGUMENTS").await;
    browser.choose("Restart").await;
    browser.shows("Restart job-2 in the scope jobs?").await;
    browser.choose("Restart").await;
    browser.shows("(console)").await;
    until("the user is logged", async || has(&cluster.log("node-a"), r#"by="ana" from="127.0.0.1,"#)).await;
}

/// Goal: the console never gets a name that nginx has not checked. Method: the recipe as it is, without Basic authentication, and with the
/// manual's lines for single sign-on. nginx itself stands in for the console and for the service that signs users on.
#[tokio::test]
#[ignore = "needs nginx"]
async fn nginx_passes_on_only_a_user_that_it_has_authenticated() {
    const STAND_INS: &str = r#"
        location /echo/ { return 200 "user=$http_x_forwarded_user"; }
        location /oauth2/ { proxy_pass http://OWN_ADDRESS/sign-on/; }
        location /sign-on/ { add_header X-Auth-Request-User ben always; return 202; }"#;
    // The credentials are ana:secret.
    const REQUEST: &str = "GET /console/ HTTP/1.0\r\nhost: ops.example\r\nauthorization: Basic YW5hOnNlY3JldA==\r\n\
                           x-forwarded-user: eve\r\nx-auth-request-user: eve\r\n\r\n";

    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let recipe = RECIPE.replace("127.0.0.1:8080", "OWN_ADDRESS/echo");
    let (common, basic) = recipe.trim_end().trim_end_matches('}').split_once("\n\n").unwrap();
    let (_, from_sign_on) = MANUAL.split_once("```nginx\n").unwrap();
    let (sign_on, _) = from_sign_on.split_once("```").unwrap();
    for (authentication, user) in [(basic, "ana"), ("", ""), (sign_on, "ben")] {
        let (_nginx, addr) = nginx_with(&cluster, &format!("{common}\n{authentication} }} {STAND_INS}")).await;
        let mut stream = TcpStream::connect(addr).await.unwrap();
        stream.write_all(REQUEST.as_bytes()).await.unwrap();
        let mut response = String::new();
        soon("nginx answers", stream.read_to_string(&mut response)).await.unwrap();
        assert!(response.ends_with(&format!("user={user}")), "{authentication}: {response}");
    }
}
