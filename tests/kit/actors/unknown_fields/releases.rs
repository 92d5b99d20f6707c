//! With versions, a field that a release has removed blocks nothing, and the status names what stays in the store.

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct BeforeRename {
    visits: u64,
    nick: Option<String>,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Renamed {
    visits: u64,
    #[serde(alias = "nick")]
    nickname: Option<String>,
}

impl Release for BeforeRename {}
impl Release for Renamed {}

/// Deploys a release with this version.
async fn deploy<R: Release>(cluster: &Cluster, version: &'static str) -> Result<(), BoxError> {
    cluster.deploy(async move |host| versioned::<Cart<R>>(host, version).await).await?;
    Ok(())
}

/// Lets version 1 save a state and a row with all fields, and then deploys version 2, which has removed some.
async fn remove_fields(cluster: &Cluster) -> Result<(Client, ActorRef<Cart<Old>>), BoxError> {
    cluster.start(2, async |host| versioned::<Cart<Value>>(host, "1").await).await?;
    let client = cluster.client("s").await?;
    let cart = client.actor::<Cart<Old>>("a");
    cart.call(Op::Set(order(0, 1))).await?;
    cart.call(Op::PutRow(order(0, 1))).await?;
    deploy::<Old>(cluster, "2").await?;
    Ok((client, cart))
}

async fn notices(client: &Client) -> Result<Vec<String>, BoxError> {
    Ok(client.status().await?.notices().into_iter().map(|notice| notice.text).collect())
}

fn raise_in_row(pointer: &str) -> Op {
    Op::RaiseInRow("get".into(), vec![pointer.into()])
}

fn without_tax(visits: u64, quantity: u64) -> Value {
    json!({"visits": visits, "credit": 500, "lines": [{"quantity": quantity}]})
}

/// Goal: an actor that was idle is not refused when its release has become outdated, as it does with the next deploy.
#[test]
fn a_removed_field_goes_with_the_value_around_it_also_beside_a_newer_release() {
    seeds(3, async |cluster| {
        warnings("");
        let (client, cart) = remove_fields(&cluster).await?;
        cart.call(raise(VISITS)).await?;
        cart.call(raise_in_row(VISITS)).await?;
        assert_eq!(saved(&cluster), order(1, 1));

        deploy::<Old>(&cluster, "3").await?;
        deploy::<Old>(&cluster, "2").await?;
        cart.send(raise(QUANTITY)).await?;
        cart.call(raise_in_row(QUANTITY)).await?;
        cluster.advance(secs(5)).await;
        assert_eq!(saved(&cluster), without_tax(1, 2));
        assert_eq!(cluster.store().rows(ID, ROWS), [(0, without_tax(1, 2))]);
        let logged = warnings("without a field");
        assert!(logged.len() == 2 && logged.iter().all(|line| line.contains("tax")), "{logged:?}");
        assert!(problems(&client).await?.is_empty());
        Ok(())
    });
}

/// Goal: the order is that of the first starts, even if a version has run no actor, and the store was away when it started.
#[test]
fn a_rollback_to_a_version_that_has_run_no_actor_loses_nothing() {
    seeds(3, async |cluster| {
        cluster.start(1, async |host| versioned::<Cart<Old>>(host, "0").await).await?;
        let outage = async {
            cluster.store().down();
            cluster.advance(secs(20)).await;
            cluster.store().up();
        };
        let ((), started) =
            tokio::join!(biased; outage, cluster.start(1, async |host| versioned::<Cart<Old>>(host, "1").await));
        started?;
        cluster.advance(secs(20)).await;

        deploy::<Value>(&cluster, "2").await?;
        let client = cluster.client("s").await?;
        let cart = client.actor::<Cart<Old>>("a");
        cart.call(Op::Set(order(0, 1))).await?;
        deploy::<Old>(&cluster, "1").await?;
        let error = cart.call(raise(QUANTITY)).await.unwrap_err().to_string();
        assert!(error.contains("\"tax\"") && error.contains("ScopeBuilder::version"), "{error}");
        assert!(notices(&client).await?.is_empty());
        Ok(())
    });
}

/// Goal: the stamp does not need room within the limit of a value.
#[test]
fn the_largest_row_loses_nothing_in_a_rollback() {
    seeds(1, async |cluster| {
        cluster.start(1, async |host| versioned::<Cart<Old>>(host, "1").await).await?;
        deploy::<Value>(&cluster, "2").await?;
        let cart = cluster.client("s").await?.actor::<Cart<Old>>("a");
        cart.call(Op::Set(order(0, 1))).await?;
        // JSON needs two bytes for each quote, so the request is far below its own limit.
        let mut row = json!({"visits": 0, "lines": [{"quantity": 1, "note": ""}]});
        let room = (1 << 20) - row.to_string().len();
        row["lines"][0]["note"] = json!("\"".repeat(room / 2));
        cart.call(Op::PutRow(row.clone())).await?;

        deploy::<Old>(&cluster, "1").await?;
        let error = cart.call(raise_in_row(QUANTITY)).await.unwrap_err().to_string();
        assert!(error.contains("\"note\""), "{error}");
        assert!(cluster.store().rows(ID, ROWS) == [(0, row)]);
        Ok(())
    });
}

/// Goal: data that was written under both names of a field is not lost, and the operator is told to merge it.
#[test]
fn the_status_names_the_data_of_a_former_name() {
    seeds(1, async |cluster| {
        cluster.start(1, async |host| versioned::<Cart<BeforeRename>>(host, "1").await).await?;
        deploy::<Renamed>(&cluster, "2").await?;
        let client = cluster.client("s").await?;
        let cart = client.actor::<Cart<Old>>("a");
        cart.call(Op::Set(json!({"visits": 0, "nickname": "ann"}))).await?;
        deploy::<BeforeRename>(&cluster, "1").await?;
        cart.call(Op::Set(json!({"visits": 0, "nick": "annie"}))).await?;

        deploy::<Renamed>(&cluster, "3").await?;
        cart.call(raise(VISITS)).await?;
        assert_eq!(saved(&cluster), json!({"visits": 1, "nickname": "ann", "nick~": "annie"}));
        let [notice] = &notices(&client).await?[..] else { panic!("there is not one notice") };
        assert!(notice.contains("\"nick~\"") && notice.contains("merge it into that field"), "{notice}");
        Ok(())
    });
}

/// Goal: the advice of the error works.
#[test]
fn declaring_a_version_ends_the_refusals() {
    seeds(1, async |cluster| {
        let (_, cart) = roll_back_to::<Old>(&cluster).await?;
        assert!(cart.call(raise(QUANTITY)).await.is_err());
        deploy::<Old>(&cluster, "1").await?;
        cart.call(raise(QUANTITY)).await?;
        assert_eq!(saved(&cluster), without_tax(0, 2));
        Ok(())
    });
}

#[test]
fn the_status_names_the_fields_that_stay_until_a_handler_drops_them() {
    seeds(1, async |cluster| {
        let (client, cart) = remove_fields(&cluster).await?;
        cart.call(raise(VISITS)).await?;
        let [credit, tax] = &notices(&client).await?[..] else { panic!("there are not two notices") };
        for part in ["\"credit\" in the saved state", ID, "skip_serializing", "drop_unknown_fields"] {
            assert!(credit.contains(part), "{credit}");
        }
        assert!(tax.contains("\"tax\"") && problems(&client).await?.is_empty());

        // The state is unchanged apart from those fields.
        cart.call(Op::DropUnknown).await?;
        assert_eq!(saved(&cluster), json!({"visits": 1, "lines": [{"quantity": 1}]}));
        assert!(notices(&client).await?.is_empty());

        // A row is found even if it is never written.
        cart.call(Op::RaiseInRow("range".into(), Vec::new())).await?;
        assert!(notices(&client).await?[0].contains("\"credit\" in a row of the table rows"));
        Ok(())
    });
}

/// Goal: a tombstone leaves nothing behind, whichever release has written the fields, and wherever the handler drops them.
#[test]
fn a_handler_drops_the_fields_of_its_state_and_of_the_rows_that_it_puts() {
    let change = [raise(QUANTITY), raise_in_row(QUANTITY)];
    for position in [0, 2] {
        seeds(1, async |cluster| {
            let (client, cart) = roll_back_to::<Old>(&cluster).await?;
            let mut ops = change.to_vec();
            ops.insert(position, Op::DropUnknown);
            let failing = [&ops[..], &[Op::RaiseAndFail(VISITS.into())]].concat();
            assert!(cart.call(Op::All(failing)).await.is_err());
            cart.call(raise(VISITS)).await?;
            assert_eq!(saved(&cluster), order(1, 1));

            cart.call(Op::All(ops)).await?;
            assert_eq!(saved(&cluster), json!({"visits": 1, "lines": [{"quantity": 2}]}));
            assert_eq!(cluster.store().rows(ID, ROWS), [(0, json!({"visits": 0, "lines": [{"quantity": 2}]}))]);
            assert!(problems(&client).await?.is_empty());
            Ok(())
        });
    }
}

#[test]
fn dropping_fields_saves_a_migrated_state() {
    seeds(1, async |cluster| {
        let (_, cart) = roll_back_to::<Migrated>(&cluster).await?;
        cart.call(Op::DropUnknown).await?;
        assert_eq!(saved(&cluster), json!({"visits": 0, "lines": [{"quantity": 1}]}));
        Ok(())
    });
}

#[test]
fn a_field_that_is_only_written_blocks_nothing_after_an_idle_stop() {
    #[derive(Default, Serialize, Deserialize)]
    struct Site {
        #[serde(skip_deserializing)]
        hits: BTreeMap<String, u64>,
        last: Last,
    }
    #[derive(Default, Serialize, Deserialize)]
    struct Last {
        count: u64,
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        page: Option<String>,
    }
    #[derive(Serialize, Deserialize)]
    struct Hit(Option<String>);
    haulout::impl_request!(Hit as "hit" => u64);
    impl Actor for Site {
        const KIND: &'static str = "site";
        type Requests = (Hit,);
    }
    impl Handle<Hit> for Site {
        async fn handle(&mut self, Hit(page): Hit, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
            *self.hits.entry("/".into()).or_default() += 1;
            self.last = Last { count: self.last.count + 1, page };
            Ok(self.last.count)
        }
    }

    seeds(1, async |cluster| {
        cluster.start(1, service::<Site>).await?;
        let client = cluster.client("s").await?;
        for (count, page) in (1..).zip([Some("/"), None, None]) {
            assert_eq!(client.actor::<Site>("a").call(Hit(page.map(String::from))).await?, count);
            cluster.advance(secs(5)).await;
        }
        assert!(notices(&client).await?.is_empty());
        Ok(())
    });
}

#[test]
fn a_field_that_was_renamed_with_an_alias_loads_after_a_rollback_and_a_redeploy() {
    seeds(1, async |cluster| {
        cluster.start(1, async |host| versioned::<Cart<BeforeRename>>(host, "1").await).await?;
        deploy::<Renamed>(&cluster, "2").await?;
        let cart = cluster.client("s").await?.actor::<Cart<BeforeRename>>("a");
        let user = |visits: u64| json!({"visits": visits, "nickname": "ann"});
        cart.call(Op::All(vec![Op::Set(user(0)), Op::PutRow(user(0))])).await?;
        let visit = Op::All(vec![raise(VISITS), raise_in_row(VISITS)]);

        deploy::<BeforeRename>(&cluster, "1").await?;
        cart.call(visit.clone()).await?;
        assert_eq!(saved(&cluster), json!({"visits": 1, "nick": null, "nickname": "ann"}));
        assert_eq!(cluster.store().saved(ID)?, Some(Renamed { visits: 1, nickname: Some("ann".into()) }));

        deploy::<Renamed>(&cluster, "3").await?;
        cart.call(visit).await?;
        assert_eq!(saved(&cluster), user(2));
        assert_eq!(cluster.store().rows(ID, ROWS), [(0, user(2))]);
        Ok(())
    });
}

#[test]
fn the_list_of_versions_is_not_among_the_states_or_the_keys() {
    seeds(1, async |cluster| {
        remove_fields(&cluster).await?;
        let store = cluster.store().handle();
        let name = cluster.config().cluster;
        assert_eq!(store.saved_states(&name, "s").page(None).await?.len(), 1);
        assert!(store.messages(&name, "s").keys(None).await?.is_empty());
        assert_eq!(store.messages(&name, "s").keys_from(&ChildId::new("haulout:versions")?).await?.len(), 2);
        Ok(())
    });
}
