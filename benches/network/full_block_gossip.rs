//! Baseline without compact blocks: full blocks over plain gossipsub. There is one swarm per node,
//! each connected to all others, with the node's transport and mesh parameters and a frame limit
//! that fits a block.
//!
//! A swarm relays a block after decoding it and computing its merkle root, as a node also does. It
//! performs no other validation.

use std::time::Duration;

use futures::StreamExt;
use libp2p::{
    Multiaddr, Swarm, SwarmBuilder,
    gossipsub::{
        Behaviour, ConfigBuilder, Event, IdentTopic, Message, MessageAcceptance,
        MessageAuthenticity, MessageId, ValidationMode,
    },
    noise,
    swarm::SwarmEvent,
    tcp, yamux,
};
use quarry_core::primitives::{Block, Decode, sha256};
use tokio::sync::mpsc;

/// Frame size limit. It is far above the block size, because a message close to the limit closes
/// the connection.
const MAX_FRAME: usize = 4 << 20;

/// The relaying swarms, stopped on drop.
pub struct Relays {
    orders: Vec<mpsc::Sender<Vec<u8>>>,
    arrived: mpsc::Receiver<()>,
}

impl Relays {
    pub async fn start(count: usize) -> Self {
        let (notify, arrived) = mpsc::channel(count);
        let mut orders = Vec::new();
        let mut addresses: Vec<Multiaddr> = Vec::new();
        for _ in 0..count {
            let mut swarm = swarm();
            let any = "/ip4/127.0.0.1/tcp/0".parse().expect("an address");
            swarm.listen_on(any).expect("a free port");
            addresses.push(loop {
                if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                    break address;
                }
            });
            for address in &addresses[..addresses.len() - 1] {
                swarm.dial(address.clone()).expect("the listener is up");
            }
            let (order, ordered) = mpsc::channel(1);
            orders.push(order);
            tokio::spawn(relay(swarm, ordered, notify.clone()));
        }
        Self { orders, arrived }
    }

    /// Publishes a block from swarm `origin` and waits until all other swarms have received it.
    pub async fn spread(&mut self, origin: usize, block: Vec<u8>) {
        let sent = self.orders[origin].send(block).await;
        sent.expect("the swarm runs");
        for _ in 1..self.orders.len() {
            let arrived = tokio::time::timeout(Duration::from_secs(60), self.arrived.recv());
            arrived.await.expect("the block arrives within a minute");
        }
    }
}

fn topic() -> IdentTopic {
    IdentTopic::new("blocks")
}

fn swarm() -> Swarm<Behaviour> {
    let id = |message: &Message| MessageId::new(&sha256(&message.data)[..20]);
    let config = ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        .validate_messages()
        .message_id_fn(id)
        .max_transmit_size(MAX_FRAME)
        .heartbeat_interval(Duration::from_millis(700))
        .mesh_n(4)
        .mesh_n_low(2)
        .mesh_n_high(8)
        .mesh_outbound_min(1)
        .publish_queue_duration(Duration::from_secs(5))
        .forward_queue_duration(Duration::from_secs(2))
        .idontwant_on_publish(true)
        .build()
        .expect("the gossipsub configuration is valid");
    let mut gossip = Behaviour::new(MessageAuthenticity::Anonymous, config)
        .expect("the gossipsub configuration is valid");
    gossip.subscribe(&topic()).expect("a topic");
    SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(
            tcp::Config::default().nodelay(true),
            noise::Config::new,
            yamux::Config::default,
        )
        .expect("a transport")
        .with_behaviour(|_| gossip)
        .expect("a behaviour")
        .with_swarm_config(|config| config.with_idle_connection_timeout(Duration::from_secs(600)))
        .build()
}

async fn relay(
    mut swarm: Swarm<Behaviour>,
    mut ordered: mpsc::Receiver<Vec<u8>>,
    notify: mpsc::Sender<()>,
) {
    loop {
        tokio::select! {
            order = ordered.recv() => {
                let Some(block) = order else { return };
                let published = swarm.behaviour_mut().publish(topic(), block);
                published.expect("the swarm has mesh peers");
            }
            event = swarm.select_next_some() => {
                let SwarmEvent::Behaviour(Event::Message { propagation_source, message_id, message }) = event else {
                    continue;
                };
                let block = Block::from_bytes(&message.data).expect("a block was sent");
                assert_eq!(block.compute_merkle_root(), (block.header.merkle_root, false));
                let gossip = swarm.behaviour_mut();
                gossip.report_message_validation_result(&message_id, &propagation_source, MessageAcceptance::Accept);
                notify.send(()).await.expect("the benchmark is receiving");
            }
        }
    }
}
