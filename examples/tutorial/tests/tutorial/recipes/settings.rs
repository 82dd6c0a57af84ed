use std::time::Duration;

use casty::prelude::*;
use casty::testkit::TestCluster;
use tokio::sync::watch;
use tokio::time::timeout;

#[message]
#[derive(Clone, Debug, PartialEq)]
struct Settings {
    revision: u64,
    daily_coins: u64,
}

#[persistent]
struct Config {
    settings: Settings,
}

#[actor("config")]
impl Config {
    fn new(_id: EntityId) -> Self {
        Self { settings: Settings { revision: 0, daily_coins: 100 } }
    }

    #[message]
    fn load(&self) -> Settings {
        self.settings.clone()
    }

    /// Rejects an edit of an outdated revision, so that two editors can't overwrite each other.
    #[message]
    fn save(&mut self, edited: Settings) -> Result<(), String> {
        if edited.revision != self.settings.revision {
            return Err("the settings have changed, so load them again".into());
        }
        self.settings = Settings { revision: edited.revision + 1, ..edited };
        Ok(())
    }
}

#[derive(Clone, Default)]
struct LocalSettings(watch::Sender<Option<Settings>>);

impl LocalSettings {
    /// Runs until the node stops. After an error, the subscription retries by itself.
    async fn follow(self, configs: Entities<Config>) {
        let mut changes = configs.subscribe("live", Load);
        while let Some(change) = changes.next().await {
            if let Ok(settings) = change {
                self.0.send_replace(Some(settings));
            }
        }
    }

    /// Waits for the first copy, because a starting node may get work before it has one.
    async fn get(&self) -> Option<Settings> {
        self.0.subscribe().wait_for(Option::is_some).await.ok()?.clone()
    }
}

#[persistent]
struct Purse {
    coins: u64,
}

#[actor("purse")]
impl Purse {
    fn new(_id: EntityId) -> Self {
        Self { coins: 0 }
    }

    #[message]
    async fn claim_reward(&mut self, ctx: &Ctx<Self>) -> Option<u64> {
        let settings = ctx.provided::<LocalSettings>()?.get().await?;
        self.coins += settings.daily_coins;
        Some(self.coins)
    }
}

#[tokio::test]
async fn handlers_never_use_defaults_and_see_the_edit_that_won() -> Result<(), BoxError> {
    let local = LocalSettings::default();
    let cluster = TestCluster::start().provide(local.clone()).await;
    let configs = cluster.entities::<Config>(Config::NAME).await;
    let purses = cluster.entities::<Purse>(Purse::NAME).await;
    let config = configs.entity("live");
    config.save(Settings { revision: 0, daily_coins: 7 }).await?;

    // A request arrives before the node has its copy.
    let mut early = Box::pin(purses.ask("ann", ClaimReward));
    assert!(timeout(Duration::from_millis(100), &mut early).await.is_err());
    tokio::spawn(local.clone().follow(configs.clone()));
    assert_eq!(early.await?, Some(7));

    // Two editors have loaded the same revision.
    cluster.restart().await;
    let loaded = config.load().await?;
    config.save(Settings { daily_coins: 20, ..loaded }).await?;
    assert!(matches!(config.save(Settings { daily_coins: 30, ..loaded }).await, Err(AskError::Handler(_))));

    let mut copies = local.0.subscribe();
    let edited = copies.wait_for(|copy| copy.as_ref().is_some_and(|settings| settings.revision == 2));
    drop(timeout(Duration::from_secs(60), edited).await??);
    assert_eq!(purses.entity("ann").claim_reward().await?, Some(27));
    Ok(())
}
