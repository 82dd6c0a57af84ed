//! `casty-test-round FOLDER ROUND` writes a round to a store whose groups split, and ends as a kill would. `run` builds it with a release.

mod split_store;

#[tokio::main]
async fn main() {
    let arguments: Vec<_> = std::env::args().collect();
    let node = split_store::open(arguments[1].as_ref(), split_store::MIXED_ROWS_LEVEL).await.unwrap();
    split_store::write_round(&node, arguments[2].parse().unwrap()).await.unwrap();
    std::process::exit(0);
}
