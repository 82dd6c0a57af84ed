//! The smallest program with an actor. It depends only on casty and tokio.

use casty::prelude::*;

#[message]
struct Greet {
    name: String,
}

struct Greeter {
    greeted: u64,
}

#[actor]
impl Greeter {
    #[handler]
    fn greet(&mut self, greet: Greet) -> String {
        self.greeted += 1;
        format!("Hello, {}! You are number {}.", greet.name, self.greeted)
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let system = ActorSystem::new("hello");
    let greeter = system.spawn(Greeter { greeted: 0 }).await?;
    for name in ["Ada", "Grace"] {
        println!("{}", greeter.greet(Greet { name: name.to_owned() }).await?);
    }
    system.shutdown().await;
    Ok(())
}
