//! Passwords and certificates that change while a store is open.

use std::assert_matches;
use std::sync::Mutex;

use super::*;
use crate::error::BoxError;

#[derive(Clone, Copy)]
enum Vault {
    Has(&'static str),
    Fails,
    Panics,
    Hangs,
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn each_login_asks_for_the_password() {
    let store = Watched::with_role("").await;
    let vault = Arc::new(Mutex::new(Vault::Has("test-password")));
    let (release, released) = std::sync::mpsc::channel::<()>();
    let shared = vault.clone();
    let released = Arc::new(Mutex::new(released));
    let fetch = move || {
        let (state, released) = (*shared.lock().unwrap(), released.clone());
        async move {
            // This needs the test's runtime.
            tokio::spawn(sleep(Duration::from_millis(1))).await?;
            match state {
                Vault::Has(password) => Ok(password.to_owned()),
                Vault::Fails => Err(BoxError::from("sealed")),
                Vault::Panics => panic!("a planned panic"),
                Vault::Hangs => Err(released.lock().unwrap().recv_timeout(PATIENCE).unwrap_err().into()),
            }
        }
    };
    let url = with(&format!("user={0} schema={0} password=unused-password connect_timeout=3", store.name));
    let builder = Store::builder(url).password(fetch);
    assert!(!format!("{builder:?}").contains("-password"));
    let scope = Scope::of(&builder.connect().await.unwrap(), "shop", "bank");
    let session = scope.open().await;
    let mut numbers = 1..;

    store.sql("ALTER ROLE @ PASSWORD 'next-password'").await;
    assert_matches!(scope.run(Operation::Scopes).await, Err(StoreError::Authentication(_)));
    for (state, reason) in [(Vault::Fails, "sealed"), (Vault::Panics, "panicked"), (Vault::Hangs, "did not return")] {
        *vault.lock().unwrap() = state;
        let request = submit(&scope, Operation::Scopes, PATIENCE);
        scope.renew(renewal(session, numbers.next().unwrap())).await;
        let result = request.result().await;
        assert_matches!(&result, Err(StoreError::Password(text)) if text.contains(reason));
    }
    *vault.lock().unwrap() = Vault::Has("next-password");
    scope.snapshot().await;
    drop(release);
}

#[test]
#[ignore = "needs .ci/postgres"]
fn a_password_function_works_without_a_runtime_of_the_user() {
    let fetch = || async { tokio::task::spawn_blocking(|| "test-password\r\n".to_owned()).await };
    let store = Store::builder(with("password=unused")).password(fetch).connect_lazy().unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(Scope::of(&store, "shop", "bank").snapshot());
}

#[tokio::test]
#[ignore = "needs .ci/postgres"]
async fn each_login_reads_the_certificate_files() {
    create_role("by_certificate", "SUPERUSER").await;
    let dir = required("HAULOUT_TEST_POSTGRES_DIR");
    let name = unique_name();
    let install = |from: &str| {
        for kind in ["crt", "key"] {
            std::fs::copy(format!("{dir}/{from}.{kind}"), format!("{dir}/{name}.{kind}")).unwrap();
        }
    };
    install("client");
    let store =
        Watched::new(&format!("user=by_certificate sslmode=require sslcert=DIR/{name}.crt sslkey=DIR/{name}.key"))
            .await;
    install("server");
    assert_matches!(store.scope.run(Operation::Scopes).await, Err(StoreError::Authentication(_)));
    install("client-v1");
    store.scope.snapshot().await;
}
