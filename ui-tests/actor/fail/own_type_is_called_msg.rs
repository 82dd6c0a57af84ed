use casty::prelude::*;

#[message]
enum RoomMsg {
    Join,
    Leave,
}

struct Room;

#[actor]
impl Room {
    #[handler]
    fn handle(&mut self, message: RoomMsg) -> bool {
        matches!(message, RoomMsg::Join)
    }
}

async fn join(room: ActorRef<Room>) -> bool {
    room.handle(RoomMsg::Join).await == Ok(true)
}

fn main() {
    let _ = join;
}
