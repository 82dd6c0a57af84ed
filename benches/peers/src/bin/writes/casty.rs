//! Three nodes with the default settings. The callers share one client.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use casty::cluster::{Client, ClientConfig};
use casty::data::Map;
use casty::prelude::*;
use casty_launcher::{Process, free_ports, once_started};
use tokio::task::JoinSet;

use crate::Failure;
use crate::load::{Caller, LINE_BYTES, Load, ORDERS_EACH, REGISTERS};

#[persistent]
struct Register {
    value: u64,
}

#[actor(name = "bench.Register", messages = "bench")]
impl Register {
    fn new(_id: EntityId) -> Self {
        Self { value: 0 }
    }

    #[message]
    fn put(&mut self, value: u64) {
        self.value = value;
    }

    #[message]
    fn value(&self) -> u64 {
        self.value
    }
}

impl Caller for Entities<Register> {
    async fn write(&mut self, register: usize, value: u64) -> Result<(), Failure> {
        Ok(self.entity(register.to_string()).put(value).await?)
    }

    async fn read(&mut self, register: usize) -> Result<(), Failure> {
        Ok(self.entity(register.to_string()).value().await.map(drop)?)
    }
}

#[persistent(maps(lines))]
struct History {
    lines: Map<u64, String>,
}

#[actor(name = "bench.History", messages = "bench")]
impl History {
    fn new(_id: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message]
    fn append(&mut self, line: String) -> u64 {
        self.lines.push(line)
    }
}

#[persistent(index(customer))]
struct Order {
    customer: Option<usize>,
}

#[actor(name = "bench.Order", messages = "bench")]
impl Order {
    fn new(_id: EntityId) -> Self {
        Self { customer: None }
    }

    #[message]
    fn place(&mut self, customer: usize) {
        self.customer = Some(customer);
    }
}

impl Caller for (Entities<History>, Entities<Order>) {
    async fn write(&mut self, register: usize, value: u64) -> Result<(), Failure> {
        Ok(self.0.entity(register.to_string()).append(format!("{value:LINE_BYTES$}")).await.map(drop)?)
    }

    async fn read(&mut self, register: usize) -> Result<(), Failure> {
        match self.1.index(Order::BY_CUSTOMER).at(Some(register)).all().await?.len() {
            ORDERS_EACH => Ok(()),
            found => Err(format!("casty has found {found} orders").into()),
        }
    }
}

async fn place_orders(orders: &Entities<Order>) -> Result<(), Failure> {
    for round in 0..ORDERS_EACH {
        let mut placed = JoinSet::new();
        for customer in 0..REGISTERS {
            let order = orders.entity((round * REGISTERS + customer).to_string());
            placed.spawn(async move { order.place(customer).await });
        }
        placed.join_all().await.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}

/// Without a folder, the nodes keep their state in memory.
pub async fn measure(load: &Load, folder: Option<&Path>, groups: Option<usize>) -> Result<Vec<String>, Failure> {
    let ports = free_ports::<3>(Ipv4Addr::LOCALHOST)?;
    let mut links = load.links();
    let address = |port: &u16| format!("127.0.0.1:{port}");
    let seeds: Vec<_> = links.to(&ports).await?.iter().map(address).collect();
    let mut servers = Vec::new();
    for (number, port) in ports.iter().enumerate() {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--listen", &address(port), "--advertise", &seeds[number], "--seeds", &seeds.join(",")]);
        command.args(folder.map(|folder| format!("--data={}/{number}", folder.display())));
        command.args(groups.map(|groups| format!("--groups={groups}")));
        servers.push(Process::start(command.stderr(Stdio::null()))?);
    }
    let client =
        once_started(async || Ok(Client::connect(ClientConfig::new(&seeds).tls(Tls::insecure())).await?)).await?;
    let registers = once_started(async || Ok(client.entities::<Register>("register").await?)).await?;
    if !load.tables {
        return load.measure(async || Ok(registers.clone())).await;
    }
    let tables =
        once_started(async || Ok((client.entities("history").await?, client.entities("order").await?))).await?;
    if load.reads {
        place_orders(&tables.1).await?;
    }
    load.measure(async || Ok(tables.clone())).await
}

/// The options with which the program starts itself as a node.
#[derive(clap::Args)]
pub struct Role {
    #[arg(long, hide = true)]
    listen: Option<String>,
    #[arg(long, hide = true)]
    advertise: Option<String>,
    #[arg(long, hide = true, value_delimiter = ',')]
    seeds: Vec<String>,
    #[arg(long, hide = true)]
    data: Option<PathBuf>,
    #[arg(long, hide = true)]
    groups: Option<usize>,
}

impl Role {
    /// Does not return if this process is a node.
    pub async fn run(&self) -> Result<(), Failure> {
        let (Some(address), Some(advertised)) = (&self.listen, &self.advertise) else { return Ok(()) };
        let config = NodeConfig::new(address)
            .advertise(advertised)
            .node_id(address.replace([':', '.'], "-"))
            .tls(Tls::insecure());
        let config = self.data.iter().fold(config.seeds(&self.seeds).expected_size(3), NodeConfig::data_dir);
        let node = Node::start(self.groups.into_iter().fold(config, NodeConfig::groups)).await?;
        node.ready().await?;
        let _histories = node.entities::<History>("history").start().await?;
        let _orders = node.entities::<Order>("order").start().await?;
        let _registers = node.entities::<Register>("register").start().await?;
        std::future::pending().await
    }
}
