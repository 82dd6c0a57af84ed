use casty::prelude::*;

struct Room;

#[actor]
impl Room {
    #[message]
    fn size(&self) -> u32 {
        0
    }
}

#[derive(Clone)]
struct RoomHandle(ActorRef<Room>);

impl RoomHandle {
    async fn size(&self) -> u32 {
        self.0.size().await.unwrap_or(0)
    }
}

fn main() {
    let _ = RoomHandle::size;
}
