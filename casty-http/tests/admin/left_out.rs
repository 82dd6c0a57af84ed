//! Both ports meet an entity that is left out of a new index.

use casty::prelude::*;
use casty::testkit::Program;
use casty_http::{Api, Auth, Routes, Server};

use crate::bank::{Desk, config, token};
use crate::client::{call, eventually};

macro_rules! page {
    ($program:ident, $(#[$state:meta])*) => {
        mod $program {
            use casty::prelude::*;

            $(#[$state])*
            pub struct Page {
                title: String,
            }

            #[actor(name = "left_out.Page", messages = "left_out")]
            impl Page {
                fn new(_: EntityId) -> Self {
                    Self { title: String::new() }
                }

                #[message]
                pub fn rename(&mut self, title: String) {
                    self.title = title;
                }

                #[message(derive(schemars::JsonSchema))]
                pub fn length(&self) -> usize {
                    self.title.len()
                }
            }
        }
    };
}

page!(first, #[persistent]);
page!(second, #[persistent(version = 2, index(title))]);

#[tokio::test]
async fn only_the_role_inspect_sees_its_id_and_only_a_partial_route_answers() {
    use second::{Length, Page, Rename};
    let folder = tempfile::tempdir().unwrap();
    let start = async |program| {
        let node = Node::start(config(1).groups(1).data_dir(folder.path()).program(program)).await.unwrap();
        let pages = node.entities::<Page>("page").start().await.unwrap();
        (node, pages)
    };
    let (node, pages) = start(Program::of::<first::Page>()).await;
    for (id, bytes) in [("short", 1), ("personal", 600)] {
        pages.ask(id, Rename { title: "a".repeat(bytes) }).await.unwrap();
    }
    node.shutdown().await;
    let (node, pages) = start(Program::of::<Page>()).await;
    let desk = Desk::of(&node).await;
    let status = async |role| call(desk.address, "GET /api/v1/cluster", &[&token(role)], "").await.text;
    eventually(async || status("inspect").await.find("`personal`")).await;
    let viewed = status("view").await;
    assert!(viewed.contains("The index `title`") && !viewed.contains("personal"), "{viewed}");

    let routes =
        Routes::new(&pages).find::<Length>("all", Page::BY_TITLE).find::<Length>("most", Page::BY_TITLE).partial();
    let server = Server::bind("127.0.0.1:0").await.unwrap();
    let address = server.local_addr();
    tokio::spawn(server.serve(Api::new(Auth::none()).add(routes), std::future::pending()));
    assert_eq!(call(address, "GET /page/a/most", &[], "").await.json()["items"][0]["id"], "short");
    let refused = call(address, "GET /page/a/all", &[], "").await;
    assert!(refused.status == 503 && !refused.text.contains("personal"), "{refused:?}");
}
