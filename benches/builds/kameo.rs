//! The program of `casty.rs`, written with kameo.

use kameo::prelude::*;

struct Greet {
    name: String,
}

#[derive(Actor)]
struct Greeter {
    greeted: u64,
}

impl Message<Greet> for Greeter {
    type Reply = String;

    async fn handle(&mut self, greet: Greet, _: &mut Context<Self, String>) -> String {
        self.greeted += 1;
        format!("Hello, {}! You are number {}.", greet.name, self.greeted)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let greeter = Greeter::spawn(Greeter { greeted: 0 });
    for name in ["Ada", "Grace"] {
        println!("{}", greeter.ask(Greet { name: name.to_owned() }).await?);
    }
    Ok(())
}
