//! Commands whose reader has gone, as after `| head`.

use casty::cluster::{Node, NodeConfig, Tls};

use crate::fixtures::report;
use crate::mock::{Mock, ok};

#[tokio::test]
async fn a_closed_pipe_changes_no_exit_code() {
    let mock = Mock::new([ok(report(3))]);
    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await.unwrap();
    node.ready().await.unwrap();
    node.backup_cluster(mock.folder.path("backup")).await.unwrap();
    let commands = [
        ("inspect backup", 0),
        ("inspect missing", 2),
        ("recover backup --into restored", 0),
        ("certs --out . --host localhost", 0),
        ("status", 0),
        ("completions bash", 0),
        ("--help", 0),
    ];
    for (command, code) in commands {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let arguments: Vec<_> = command.split(' ').collect();
        let ended = mock.command(&arguments).stdout(writer.try_clone().unwrap()).stderr(writer).status().unwrap();
        assert_eq!(ended.code(), Some(code), "{command}");
    }
}
