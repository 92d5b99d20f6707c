//! `PROGRAM URL COMMAND...` starts a node, and prints a line for each command. A command is `VERB NAME JSON`.

use std::time::Duration;

use haulout::{BoxError, ChildSpec, Store, Supervisor, Which};
use haulout_service_tests::{Add, AddRaw, Log, Price, Watcher, start};
use serde_json::{Value, from_str, to_string};

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let mut arguments = std::env::args().skip(1);
    let store = Store::connect(&arguments.next().ok_or("the URL is missing")?).await?;
    let (node, supervisor) = start(store).await?;
    for command in arguments {
        match run(&supervisor, &command).await {
            Ok(line) => println!("{line}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(node.leave().await?)
}

async fn run(supervisor: &Supervisor, command: &str) -> Result<String, BoxError> {
    let [verb, name, json] = Vec::from_iter(command.splitn(3, ' '))[..] else { return Err("too few words".into()) };
    let log = supervisor.actor::<Log>("log");
    let spec = || Ok::<_, BoxError>(ChildSpec::new(name, &Watcher { settings: from_str(json)? })?);
    match verb {
        "add" => {
            let call = log.call(Add { event: from_str(json)? }).key(name);
            Ok(sorted(call.within(Duration::from_secs(10)).await?.into()))
        }
        "raw" => Ok(to_string(&log.call(AddRaw { event: from_str(json)? }).key(name).await?)?),
        "price" => Ok(to_string(&log.call(Price::Net { euros: json.parse()? }).key(name).await?)?),
        "apply" => Ok(supervisor.apply("set", 1, [spec()?]).await?.to_string()),
        "start" => {
            supervisor.start_child(spec()?).await?;
            let specs = supervisor.specs(Which::Global).await?;
            let held = specs.iter().find(|spec| spec.id().as_bytes() == name.as_bytes()).ok_or("it is missing")?;
            Ok(sorted(held.child::<Watcher>()?.settings))
        }
        _ => Err("unknown verb".into()),
    }
}

/// Prints the same with and without `preserve_order`.
fn sorted(mut value: Value) -> String {
    value.sort_all_objects();
    value.to_string()
}
