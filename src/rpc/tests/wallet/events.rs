//! Each change in the state of a payment causes one event, in the words of the history.

use quarry_wallet::service::WalletService;
use serde_json::json;

use super::states::EXTERNAL;
use crate::tests::Node;

fn events(node: &Node, wallets: &WalletService) -> Vec<String> {
    let mut receiver = wallets.subscribe();
    assert!(wallets.sync(&node.context.wallet_context(), false));
    let events = receiver.try_recv().unwrap_or_default();
    events.iter().map(ToString::to_string).collect()
}

#[test]
fn sender_and_recipient_read_the_same_states() {
    let node = Node::like_dev();
    node.mine_to_wallet("", 1);
    let shop = node.open_shop();
    let expect = |states: &[&str]| {
        let lines =
            |who| states.iter().map(move |it| format!("A payment {who} you of 2 coins is {it}"));
        let expected: Vec<_> = lines("from").chain(lines("to")).collect();
        assert_eq!(events(&node, &node.context.wallet), expected);
    };
    expect(&[]);
    let old = node.wallet_call("", "sendtoaddress", json!([shop, 2]));
    expect(&["pending"]);
    node.wallet_call("", "bumpfee", json!([old]));
    let replaced = node.state_of("", &old).replace(':', ", because");
    assert!(replaced.starts_with("replaced"));
    expect(&[&replaced, "pending"]);
    node.mine_elsewhere(1);
    expect(&["confirmed in block 2"]);
    node.mine_elsewhere(1);
    expect(&[]);
    node.fork_at(2);
    expect(&["no longer confirmed: it is pending"]);
}

#[test]
fn loss_of_an_unloaded_wallet_is_reported_once_and_so_is_its_return() {
    let node = Node::like_dev();
    node.call("generatetoaddress", json!([1, node.open_shop()]));
    node.wallet_call("shop", "sendtoaddress", json!([EXTERNAL, 7]));
    node.mine_elsewhere(1);
    node.call("unloadwallet", json!(["shop"]));
    let restart = || WalletService::new(node.dir.path());
    let wallets = restart();
    assert!(events(&node, &wallets).is_empty());
    let block = node.fork_at(1);
    let lost = "A payment from you of 7 coins is lost, because its coins come from the reward of a \
                block that another branch has replaced";
    assert_eq!(events(&node, &wallets), [lost]);
    assert!(!wallets.names().contains(&"shop".to_owned()));
    drop(wallets);
    let wallets = restart();
    assert!(events(&node, &wallets).is_empty());
    node.return_to(&block);
    let returned = "A payment from you of 7 coins is no longer lost: it is confirmed in block 2";
    assert_eq!(events(&node, &wallets), [returned]);
}

#[test]
fn wallet_that_a_command_has_only_read_can_be_unloaded() {
    let node = Node::new();
    node.open_shop();
    let wallets = &node.context.wallet;
    wallets.unload("shop").unwrap();
    let read = wallets.with_any(Some("shop"), Clone::clone).unwrap();
    wallets.unload("shop").unwrap();
    assert!(read.with_keys(|_| ()).is_err() && wallets.unload("shop").is_err());
}
