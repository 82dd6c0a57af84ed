use casty::data::SortKey;

#[derive(SortKey)]
struct Place {
    floor: u8,
    height: f32,
}

fn main() {}
