use casty::prelude::*;

struct Cache(Vec<String>);

#[actor]
impl Cache {
    #[message]
    fn put<T: ToString>(&mut self, key: String, value: T) -> Option<T> {
        self.0.push(key + &value.to_string());
        Some(value)
    }
}

async fn fill(cache: ActorRef<Cache>) {
    let _ = cache.put("a".to_owned(), 1).await;
}

fn main() {
    let _ = fill;
}
