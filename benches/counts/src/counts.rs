//! The counts, and the values that they are compared with.

use std::process::Command;
use std::{env, fs};

use casty::prelude::BoxError;

use crate::context::Context;
use crate::load::{Call, Cluster, Load, on_one_thread};
use crate::{flows, probe, store};

/// The argument of the process that measures one row.
pub const MEASURE: &str = "measure-row";

/// A count may grow by this part.
const GROWTH_MAX: f64 = 0.1;

/// Without its JSON, a mirrored write may take this many times the instructions of a plain one.
const MIRRORED_FACTOR_MAX: f64 = 2.5;

/// One count.
struct Row {
    name: &'static str,
    /// The lowest count that was measured. `None` if the count varies too much to be compared.
    known: Option<f64>,
    unit: Unit,
    load: Load,
    /// The number of data groups. The count fails if one of them splits.
    groups: usize,
    calls: usize,
    /// How many times slower the clock runs. With a normal clock, timers would be most of the work under valgrind.
    slowed: i64,
    context: Option<Context>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    /// Of a call.
    Instructions,
    /// Of a call.
    Allocations,
    /// Of an entity, in bytes.
    Heap,
}

const WRITES: Load = Load { call: Call::Write, callers: 256, entities: 4_096, nodes: 3 };
const WRITE: Row = Row {
    name: "instructions of a write, 256 callers",
    known: Some(23_000.0),
    unit: Unit::Instructions,
    load: WRITES,
    groups: 1,
    calls: 8_000,
    slowed: 50,
    context: None,
};
const ELEMENT: Row = Row {
    name: "instructions of one changed element of 64 KB",
    known: Some(552_500.0),
    load: Load { call: Call::Element(64 << 10), callers: 1, entities: 1, ..WRITES },
    calls: 60,
    slowed: 200,
    ..WRITE
};
const KEYED: Row = Row {
    name: "instructions of a write with a key",
    known: Some(58_900.0),
    load: Load { call: Call::Keyed, ..WRITES },
    ..WRITE
};
const POST: Row = Row {
    name: "instructions of a write and its post",
    known: Some(109_800.0),
    load: Load { call: Call::Post, ..WRITES },
    ..WRITE
};
const FLOW: Row = Row {
    name: "instructions of a flow's first calls",
    known: Some(293_500.0),
    load: Load { call: Call::Flow(0), entities: 256, ..WRITES },
    calls: 256 * flows::CALLS,
    ..WRITE
};
const LOOK_UP: Row = Row {
    name: "instructions of a look-up among 10,000",
    known: Some(102_900.0),
    load: Load { call: Call::LookUp, entities: 10_000, nodes: 1, ..WRITES },
    calls: 2_000,
    ..WRITE
};
const COLD: Row = Row {
    name: "instructions of a cold write of 600 bytes",
    known: None,
    load: Load { call: Call::Cold(600), entities: 20_000, ..WRITES },
    // On a clock that is not slowed down, fewer groups would split during the count.
    groups: 3,
    calls: 8_000,
    // The threads of a disk wait for deadlines in the kernel, and would spin on a clock that lags behind it.
    slowed: 1,
    ..WRITE
};

const ROWS: [Row; 42] = [
    WRITE,
    Row {
        name: "instructions of a write, 4,096 callers",
        known: Some(25_400.0),
        load: Load { callers: 4_096, ..WRITES },
        calls: 16_000,
        slowed: 200,
        ..WRITE
    },
    Row {
        name: "instructions of a write, one hot entity",
        known: Some(21_600.0),
        load: Load { entities: 1, ..WRITES },
        ..WRITE
    },
    Row {
        name: "instructions of a write, 1 caller",
        known: None,
        load: Load { callers: 1, entities: 64, ..WRITES },
        calls: 400,
        slowed: 200,
        ..WRITE
    },
    Row {
        name: "instructions of a read, 256 callers",
        known: Some(14_200.0),
        load: Load { call: Call::Read, ..WRITES },
        ..WRITE
    },
    ELEMENT,
    KEYED,
    POST,
    Row {
        name: "instructions of a write and its reminder",
        known: Some(116_700.0),
        load: Load { call: Call::Remind, ..WRITES },
        ..WRITE
    },
    FLOW,
    Row {
        name: "instructions of a flow's 200th call",
        known: Some(739_000.0),
        load: Load { call: Call::Flow(196), entities: 256, ..WRITES },
        calls: 256 * flows::CALLS,
        ..WRITE
    },
    Row {
        name: "allocations of a write, 256 callers",
        known: Some(8.4),
        unit: Unit::Allocations,
        calls: 40_000,
        slowed: 3,
        ..WRITE
    },
    Row {
        name: "bytes of heap of a live entity",
        known: Some(2_170.0),
        unit: Unit::Heap,
        load: Load { entities: 50_000, nodes: 1, ..WRITES },
        calls: 0,
        slowed: 1,
        ..WRITE
    },
    Row {
        name: "instructions of a push, 256 callers",
        known: Some(45_600.0),
        load: Load { call: Call::Push(100), ..WRITES },
        ..WRITE
    },
    Row {
        name: "instructions of a push to 100 entries",
        known: Some(46_900.0),
        load: Load { call: Call::Push(100), entities: 1, ..WRITES },
        calls: 2_000,
        ..WRITE
    },
    Row {
        name: "instructions of a push to 500,000 entries",
        known: Some(48_400.0),
        load: Load { call: Call::Push(500_000), entities: 1, ..WRITES },
        calls: 2_000,
        ..WRITE
    },
    Row {
        name: "instructions of a page of 100 entries",
        known: Some(341_000.0),
        load: Load { call: Call::Page(100), entities: 1, ..WRITES },
        calls: 2_000,
        ..WRITE
    },
    Row {
        name: "instructions of a page of 500,000 entries",
        known: Some(375_000.0),
        load: Load { call: Call::Page(500_000), entities: 1, ..WRITES },
        calls: 2_000,
        ..WRITE
    },
    Row {
        name: "instructions of a pop and a push in a new queue",
        known: Some(68_500.0),
        load: Load { call: Call::Rotate(0), entities: 1, ..WRITES },
        calls: 2_000,
        ..WRITE
    },
    Row {
        name: "instructions of the same after 500,000 others",
        known: Some(69_000.0),
        load: Load { call: Call::Rotate(500_000), entities: 1, ..WRITES },
        calls: 2_000,
        ..WRITE
    },
    Row {
        name: "instructions of a write of an indexed value",
        known: Some(74_600.0),
        load: Load { call: Call::Indexed, ..WRITES },
        ..WRITE
    },
    LOOK_UP,
    Row {
        name: "instructions of a look-up among 1,000,000",
        known: Some(106_000.0),
        load: Load { call: Call::LookUp, entities: 1_000_000, nodes: 1, ..WRITES },
        calls: 2_000,
        ..WRITE
    },
    Row {
        name: "instructions of a mirrored write, 64 entities",
        known: Some(27_300.0),
        load: Load { call: Call::Mirrored, entities: 64, ..WRITES },
        ..WRITE
    },
    Row {
        name: "instructions of a write and its delivery",
        known: Some(56_100.0),
        load: Load { call: Call::Delivered { has_json: false }, ..WRITES },
        ..WRITE
    },
    Row {
        name: "instructions of the same with its JSON",
        known: Some(60_100.0),
        load: Load { call: Call::Delivered { has_json: true }, ..WRITES },
        ..WRITE
    },
    Row { name: "instructions of a changed element, 3 groups", known: Some(568_800.0), groups: 3, ..ELEMENT },
    Row { name: "instructions of a write with a key, 3 groups", known: Some(64_500.0), groups: 3, ..KEYED },
    Row { name: "instructions of a write and its post, 3 groups", known: Some(118_000.0), groups: 3, ..POST },
    Row { name: "instructions of a flow's first calls, 3 groups", known: Some(354_400.0), groups: 3, ..FLOW },
    Row { name: "instructions of a look-up, 3 groups", known: Some(151_800.0), groups: 3, ..LOOK_UP },
    Row { name: "instructions of a look-up, 12 groups", known: Some(374_800.0), groups: 12, ..LOOK_UP },
    Row {
        name: "instructions of a look-up on 3 nodes",
        known: Some(102_900.0),
        load: Load { nodes: 3, ..LOOK_UP.load },
        ..LOOK_UP
    },
    Row {
        name: "instructions of a look-up on 3 nodes, 12 groups",
        known: Some(420_800.0),
        groups: 12,
        load: Load { nodes: 3, ..LOOK_UP.load },
        ..LOOK_UP
    },
    Row { name: "instructions of a write, caller", known: Some(25_000.0), context: Some(Context::Caller), ..WRITE },
    Row { name: "instructions of a write, log", known: Some(30_400.0), context: Some(Context::Log), ..WRITE },
    Row { name: "instructions of a write, trace", known: Some(97_600.0), context: Some(Context::Trace), ..WRITE },
    Row {
        name: "instructions of a write and its post, caller",
        known: Some(124_900.0),
        context: Some(Context::Caller),
        ..POST
    },
    Row {
        name: "instructions of a write and its post, log",
        known: Some(131_800.0),
        context: Some(Context::Log),
        ..POST
    },
    Row {
        name: "instructions of a write and its post, trace",
        known: Some(231_500.0),
        context: Some(Context::Trace),
        ..POST
    },
    COLD,
    Row { name: "instructions of the same on one node", load: Load { nodes: 1, ..COLD.load }, groups: 1, ..COLD },
];

/// Prints the counts of maps and indexes, or all others. Fails if one has grown.
pub fn check(of_data: bool) -> Result<(), BoxError> {
    compare(|row| row.load.call.has_data() == of_data && !row.load.call.has_mirror() && !row.load.call.is_cold())
        .map(drop)
}

/// Prints the counts of writes to entities that are only on the disk.
pub fn report_cold() -> Result<(), BoxError> {
    compare(|row| row.load.call.is_cold()).map(drop)
}

/// Prints the counts of mirrored writes beside that of a plain one. Fails if one has grown, or exceeds the goal.
pub fn check_mirrored() -> Result<(), BoxError> {
    let counts = compare(|row| row.name == WRITE.name || row.load.call.has_mirror())?;
    let ((_, plain), mirrored) = counts.split_first().ok_or("no row has a plain write")?;
    for (row, count) in mirrored {
        let factor = count / plain;
        println!("{:<48} {factor:>11.2}  times a plain write", row.name);
        if factor > MIRRORED_FACTOR_MAX && row.load.call != (Call::Delivered { has_json: true }) {
            return Err(format!("the {} exceed {MIRRORED_FACTOR_MAX} times those of a plain write", row.name).into());
        }
    }
    Ok(())
}

/// Prints and returns the counts of some rows. Fails if one has grown.
fn compare(is_chosen: impl Fn(&Row) -> bool) -> Result<Vec<(&'static Row, f64)>, BoxError> {
    let mut counts = Vec::new();
    let mut grown = Vec::new();
    for (number, row) in ROWS.iter().enumerate().filter(|(_, row)| is_chosen(row)) {
        let count = count(number, row)?;
        counts.push((row, count));
        let growth = row.known.map(|known| count / known - 1.0);
        let change = growth.map_or("not compared".to_owned(), |growth| format!("{:+.1} %", 100.0 * growth));
        println!("{:<48} {count:>11.1}  {change}", row.name);
        grown.extend(growth.filter(|growth| *growth > GROWTH_MAX).map(|_| row.name));
    }
    if grown.is_empty() {
        Ok(counts)
    } else {
        Err(format!("these counts have grown by more than a tenth: {}", grown.join("; ")).into())
    }
}

/// Measures a row in another process.
fn count(number: usize, row: &Row) -> Result<f64, BoxError> {
    let program = env::current_exe()?;
    let profile = program.with_file_name(format!("callgrind-{number}"));
    let mut command = Command::new(&program);
    if row.unit == Unit::Instructions {
        command = Command::new("valgrind");
        command.args(["--quiet", "--tool=callgrind", "--instr-atstart=no"]);
        command.arg(format!("--callgrind-out-file={}", profile.display())).arg(program);
    }
    let ran = command.args([MEASURE, &number.to_string()]).output();
    let ran = ran.map_err(|error| format!("cannot run {}: {error}", command.get_program().display()))?;
    if !ran.status.success() {
        return Err(format!("cannot count the {}: {}", row.name, String::from_utf8_lossy(&ran.stderr)).into());
    }
    if row.unit != Unit::Instructions {
        return Ok(String::from_utf8(ran.stdout)?.trim().parse()?);
    }
    let profile = fs::read_to_string(profile.with_extension("1"))?;
    let total = profile.lines().find_map(|line| line.strip_prefix("totals: ")).ok_or("the profile has no total")?;
    Ok(total.parse::<f64>()? / row.calls as f64)
}

/// Makes the calls of a row. Prints its count, unless valgrind has it.
pub fn measure(number: usize) -> Result<(), BoxError> {
    let Row { unit, load, groups, calls, slowed, context, .. } = *ROWS.get(number).ok_or("there is no such row")?;
    if let Some(context) = context {
        context.install();
    }

    on_one_thread(async move {
        // With the setting, one group splits to give each node a share. Without it, it splits only after ten busy seconds on
        // the slowed clock, which the many entities of a look-up can take.
        let needs_setting = groups > 1 || load.nodes == 1 || load.call == Call::LookUp;
        let cluster = Cluster::start_with(load, needs_setting.then_some(groups)).await?;
        probe::slow_down_clock(slowed);
        if unit == Unit::Heap {
            let heap = probe::heap(cluster.create()).await?;
            println!("{}", heap.bytes as f64 / load.entities as f64);
            return Ok(());
        }
        cluster.create().await?;
        cluster.run(if let Call::Flow(_) = load.call { 1 } else { calls.min(4_000) }).await?;
        if unit == Unit::Allocations {
            println!("{}", probe::heap(cluster.run(calls)).await?.allocations as f64 / calls as f64);
            return Ok(());
        }
        probe::profile(cluster.run(calls / 8), cluster.run(calls)).await?;

        let counted = cluster.nodes()[0].placements().len() - 1;
        if counted != groups {
            return Err(format!("the count is of {counted} groups instead of {groups}, because one has split").into());
        }
        if load.call.is_cold() {
            fs::remove_dir_all(store::folder())?;
        }
        Ok(())
    })
}
