# pip install bdkpython==3.1.1
# python3 -i wallet.py
import math

import bdkpython as bdk

network, kind = bdk.Network.NETWORK_NAME, bdk.NetworkKind.KIND_NAME
genesis = bdk.BlockHash.from_string("GENESIS_HASH")
esplora = bdk.EsploraClient("ESPLORA_URL")

# A new wallet. To keep it, save str(mnemonic), and restore it with Mnemonic.from_string.
mnemonic = bdk.Mnemonic(bdk.WordCount.WORDS12)
key = bdk.DescriptorSecretKey(kind, mnemonic, None)
receive = bdk.Descriptor.new_bip44(key, bdk.KeychainKind.EXTERNAL, kind)
change = bdk.Descriptor.new_bip44(key, bdk.KeychainKind.INTERNAL, kind)
params = bdk.CreateParams(genesis_hash=genesis, lookahead=25, use_spk_cache=False)
wallet = bdk.Wallet.create_with_params(receive, change, network, bdk.Persister.new_in_memory(), params)
wallet.apply_update(esplora.full_scan(wallet.start_full_scan().build(), 20, 1))


def sync() -> int:
    """Updates the wallet, and returns its balance in satoshis."""
    wallet.apply_update(esplora.sync(wallet.start_sync_with_revealed_spks().build(), 1))
    return wallet.balance().total.to_sat()


def pay(recipient: str, satoshis: int) -> str:
    """Sends a payment, and returns its txid."""
    sync()
    script = bdk.Address(recipient, network).script_pubkey()
    rate = bdk.FeeRate.from_sat_per_vb(math.ceil(max(esplora.get_fee_estimates().values())))
    psbt = bdk.TxBuilder().add_recipient(script, bdk.Amount.from_sat(satoshis)).fee_rate(rate).finish(wallet)
    wallet.sign(psbt)
    transaction = psbt.extract_tx()
    esplora.broadcast(transaction)
    return str(transaction.compute_txid())


address = wallet.next_unused_address(bdk.KeychainKind.EXTERNAL).address
print("address:", address)
print("balance:", sync(), "satoshis")
