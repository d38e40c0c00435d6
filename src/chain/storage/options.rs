//! RocksDB options for the chain database, the explorer's index and the wallet indexes.
//!
//! The *small caches* mode shrinks the memory limits, for running many nodes on one machine.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{LazyLock, OnceLock};

use quarry_core::util::caches;
use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompactionStyle, DBCompressionType,
    DBRecoveryMode, DEFAULT_COLUMN_FAMILY_NAME, LruCacheOptions, Options, WriteBufferManager,
};
use rustix::process::{Resource, getrlimit};

use super::keys::column;

/// Capacity of the block cache, shared by all column families and filled on demand. It fits the
/// filter and index blocks for ten million UTXOs, which every lookup would otherwise read again.
const BLOCK_CACHE_BYTES: usize = 64 << 20;
/// Capacity of the block cache for a small database. One rescan fills any capacity, with blocks
/// that it reads only once.
const MIN_BLOCK_CACHE_BYTES: usize = 16 << 20;
/// Growth of the block cache for each entry ever written, between its minimum and maximum capacity.
const BLOCK_CACHE_BYTES_PER_ENTRY: u64 = 3;
/// Block cache shard bits. RocksDB's default gives 64 shards of 1 MiB and caches nothing larger
/// than a shard, so the filter or index of a large SST file would be read on every lookup.
const BLOCK_CACHE_SHARD_BITS: i32 = 1;
/// Memtable size per column family. Larger memtables delay flushes; smaller ones create many SST
/// files.
const WRITE_BUFFER_BYTES: usize = 16 << 20;
/// Total memtable size across all column families. Memory use reaches twice this while a flush is
/// running. Each flush adds a level-0 file, so a smaller size means more compactions.
const ALL_WRITE_BUFFERS_BYTES: usize = 32 << 20;
/// Total memtable size for a new database, whose few files are cheap to compact.
const MIN_WRITE_BUFFERS_BYTES: usize = 16 << 20;
/// Growth of the total memtable size for each entry ever written, between its minimum and maximum.
const WRITE_BUFFER_BYTES_PER_ENTRY: u64 = 8;
/// Memtables per column family at which writes wait. With the default of 2, one slow fsync of a
/// flush stalls them.
const MAX_MEMTABLES: i32 = 3;
/// The unit in which a memtable allocates. With the default of 1 MiB, the unused ends of nine
/// memtables would count for much of their total size.
const ARENA_BLOCK_BYTES: usize = 256 << 10;
/// Capacity of the block cache, and total memtable size, with [small caches](caches).
const SMALL_BYTES: usize = 2 << 20;
/// The unit in which a memtable allocates with [small caches](caches).
const SMALL_ARENA_BLOCK_BYTES: usize = 32 << 10;
/// Makes a memtable start each insertion from the position of the previous one, which is fast for
/// the sorted keys of a batch. RocksDB keeps one position per key prefix, here the empty prefix.
/// The `rocksdb` crate has no setter for this option.
const INSERT_HINT: &str = "memtable_insert_with_hint_prefix_extractor=rocksdb.CappedPrefix.0";
/// Postpones the compaction of the last level for as long as RocksDB allows. Otherwise, once any
/// snapshot has been released, RocksDB would rewrite each file of that level, and so all blocks,
/// only to reset their sequence numbers.
const NO_BOTTOMMOST_REWRITE: &str = "bottommost_file_compaction_delay=4294967295";
/// Disables the preallocation of files. RocksDB would reserve 22 MiB for the write-ahead log and
/// the manifest of even an empty database. The `rocksdb` crate has no setter for this option.
const NO_PREALLOCATION: &str = "allow_fallocate=false";
/// Level-0 file count that triggers compaction. Spends touch the whole key range, so each
/// compaction rewrites the entire next level: hundreds of megabytes at ten million UTXOs. Using 32
/// instead of RocksDB's default of 4 cuts that work to an eighth, but each lookup checks more Bloom
/// filters.
const L0_COMPACTION_TRIGGER: i32 = 32;
/// Level-0 file count at which RocksDB slows writes down.
const L0_SLOWDOWN_TRIGGER: i32 = 3 * L0_COMPACTION_TRIGGER;
/// Level-0 file count at which RocksDB stops writes until compaction catches up.
const L0_STOP_TRIGGER: i32 = 4 * L0_COMPACTION_TRIGGER;
/// Maximum total size of the write-ahead log, which bounds recovery time.
const MAX_WAL_BYTES: u64 = 64 << 20;
/// Maximum number of open files. Also capped at half the process limit, to leave descriptors for
/// connections and logs.
const MAX_OPEN_FILES: i32 = 256;
/// Number of RocksDB info log files to keep.
const KEEP_LOG_FILES: usize = 2;

/// Size of the Bloom filters, which gives about 1 % false positives.
const BLOOM_BITS_PER_KEY: f64 = 10.0;

/// Level-0 file count that triggers compaction in a wallet's index.
const TABLE_L0_COMPACTION_TRIGGER: i32 = 16;
/// A file of a wallet's index is compacted if this many consecutive entries include
/// [`DELETION_TRIGGER`] deletions. Coin selection would otherwise step over the deleted rows of
/// every consolidation.
const DELETION_WINDOW: usize = 20_000;
/// Number of deletions within [`DELETION_WINDOW`] that triggers a compaction. With fewer, the
/// confirmation of mining rewards would cause more compactions.
const DELETION_TRIGGER: usize = 15_000;
/// Disables compaction by a file's overall share of deletions.
const NO_DELETION_RATIO: f64 = 0.0;

/// No compression. RocksDB's default depends on the libraries that it was built with, and a build
/// without them cannot read compressed files.
const COMPRESSION: DBCompressionType = DBCompressionType::None;

/// Database-wide options.
pub(super) fn database_options() -> Options {
    let mut options = Options::default()
        .get_options_from_string(NO_PREALLOCATION)
        .expect("RocksDB knows this option");
    options.set_compression_type(COMPRESSION);
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(true);
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    // Flush all column families atomically, so that a lost WAL rolls back whole batches rather than
    // single column families.
    options.set_atomic_flush(true);
    options.set_max_open_files(max_open_files());
    // If one of several threads cannot start, as under a memory limit, RocksDB aborts the process
    // without a reason.
    options.set_max_file_opening_threads(1);
    options.set_keep_log_file_num(KEEP_LOG_FILES);
    // By default, RocksDB appends statistics to its info log every ten minutes, without bound.
    options.set_stats_dump_period_sec(0);
    options.set_max_total_wal_size(MAX_WAL_BYTES);
    options.set_db_write_buffer_size(caches::size(ALL_WRITE_BUFFERS_BYTES, SMALL_BYTES));
    options
}

/// Limits a chain database's memtables and the block cache, according to the size of that database.
pub(super) struct WriteBuffers(WriteBufferManager);

impl WriteBuffers {
    /// Creates an adjustable memtable limit, and puts it in place of the fixed one in `options`.
    pub(super) fn install(options: &mut Options) -> Self {
        let allow_stall = false;
        let manager =
            WriteBufferManager::new_write_buffer_manager(ALL_WRITE_BUFFERS_BYTES, allow_stall);
        options.set_write_buffer_manager(&manager);
        Self(manager)
    }

    /// Adapts the limits to a database to which `entries` entries have been written.
    pub(super) fn resize(&self, entries: u64) {
        // The databases of a process share the block cache, so the largest one decides its
        // capacity.
        static LARGEST_CACHE_BYTES: AtomicUsize = AtomicUsize::new(0);

        let scaled = |bytes_per_entry: u64, min: usize, max: usize| {
            let bytes = usize::try_from(entries.saturating_mul(bytes_per_entry)).unwrap_or(max);
            caches::size(bytes.clamp(min, max), SMALL_BYTES)
        };
        let buffer_bytes =
            scaled(WRITE_BUFFER_BYTES_PER_ENTRY, MIN_WRITE_BUFFERS_BYTES, ALL_WRITE_BUFFERS_BYTES);
        self.0.set_buffer_size(buffer_bytes);

        let cache_bytes =
            scaled(BLOCK_CACHE_BYTES_PER_ENTRY, MIN_BLOCK_CACHE_BYTES, BLOCK_CACHE_BYTES);
        if LARGEST_CACHE_BYTES.fetch_max(cache_bytes, Ordering::Relaxed) < cache_bytes {
            shared_cache().set_capacity(cache_bytes);
        }
    }
}

fn max_open_files() -> i32 {
    let allowed = getrlimit(Resource::Nofile).current;
    let half = allowed.and_then(|allowed| i32::try_from(allowed / 2).ok());
    half.map_or(MAX_OPEN_FILES, |half| half.min(MAX_OPEN_FILES))
}

/// Gives each SST file one Bloom filter for all its keys.
fn add_bloom_filter(table: &mut BlockBasedOptions) {
    let block_based = false;
    table.set_bloom_filter(BLOOM_BITS_PER_KEY, block_based);
}

/// Options for one column family.
fn column_options(name: &str) -> Options {
    // Parsing one option serializes all the others, so it is done once.
    static BASE: LazyLock<Options> = LazyLock::new(|| {
        let text = format!("{INSERT_HINT};{NO_BOTTOMMOST_REWRITE}");
        Options::default().get_options_from_string(text).expect("RocksDB knows these options")
    });

    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&shared_cache());
    table.set_cache_index_and_filter_blocks(true);
    // Every lookup needs the level-0 filter and index blocks, and they are small.
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // These column families mostly serve point lookups, many of them for absent keys.
    if matches!(name, column::COINS | column::TRANSACTIONS | column::HEADERS) {
        add_bloom_filter(&mut table);
    }

    let mut options = BASE.clone();
    options.set_compression_type(COMPRESSION);
    options.set_arena_block_size(caches::size(ARENA_BLOCK_BYTES, SMALL_ARENA_BLOCK_BYTES));
    options.set_max_write_buffer_number(MAX_MEMTABLES);
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_level_zero_file_num_compaction_trigger(L0_COMPACTION_TRIGGER);
    options.set_level_zero_slowdown_writes_trigger(L0_SLOWDOWN_TRIGGER);
    options.set_level_zero_stop_writes_trigger(L0_STOP_TRIGGER);
    options
}

/// All column families of the chain database, with their options.
pub(super) fn column_descriptors() -> Vec<ColumnFamilyDescriptor> {
    let mut descriptors: Vec<_> = column::ALL
        .iter()
        .map(|name| ColumnFamilyDescriptor::new(*name, column_options(name)))
        .collect();
    // RocksDB requires the default column family. It stays empty, but its options are stored too.
    let mut unused = Options::default();
    unused.set_compression_type(COMPRESSION);
    descriptors.push(ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, unused));
    descriptors
}

/// Options for the explorer's index.
pub(super) fn index_options() -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&shared_cache());
    table.set_cache_index_and_filter_blocks(true);
    add_bloom_filter(&mut table);

    let mut options =
        database_options().get_options_from_string(INSERT_HINT).expect("RocksDB knows this option");
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options
}

/// Options for a wallet's index.
pub(super) fn table_options() -> Options {
    let mut options = index_options();
    options.set_write_buffer_size(WRITE_BUFFER_BYTES / 2);
    options.set_arena_block_size(caches::size(ARENA_BLOCK_BYTES, SMALL_ARENA_BLOCK_BYTES));
    // Keys by txid make each new file overlap all others, so leveled compaction would rewrite the
    // whole index again and again.
    options.set_compaction_style(DBCompactionStyle::Universal);
    options.set_level_zero_file_num_compaction_trigger(TABLE_L0_COMPACTION_TRIGGER);
    options.add_compact_on_deletion_collector_factory(
        DELETION_WINDOW,
        DELETION_TRIGGER,
        NO_DELETION_RATIO,
    );
    options
}

/// The block cache shared by all column families of all databases in the process.
pub(super) fn shared_cache() -> Cache {
    static CACHE: OnceLock<Cache> = OnceLock::new();
    CACHE
        .get_or_init(|| {
            let mut options = LruCacheOptions::default();
            options.set_capacity(caches::size(BLOCK_CACHE_BYTES, SMALL_BYTES));
            options.set_num_shard_bits(BLOCK_CACHE_SHARD_BITS);
            Cache::new_lru_cache_opts(&options)
        })
        .clone()
}

/// Empties the block cache, so that a test reads the files that it has corrupted.
#[doc(hidden)]
pub fn clear_block_cache() {
    shared_cache().set_capacity(0);
    shared_cache().set_capacity(BLOCK_CACHE_BYTES);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_column_family_is_compressed() {
        let dir = tempfile::tempdir().unwrap();
        let mut columns = column_descriptors();
        columns.push(ColumnFamilyDescriptor::new("index", index_options()));
        drop(rocksdb::DB::open_cf_descriptors(&database_options(), &dir, columns).unwrap());
        let files = std::fs::read_dir(&dir).unwrap();
        let newest = files
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .filter(|name| name.starts_with("OPTIONS-"))
            .max();
        let stored = std::fs::read_to_string(dir.path().join(newest.unwrap())).unwrap();
        let settings: Vec<_> =
            stored.lines().filter_map(|line| line.trim().strip_prefix("compression=")).collect();
        // The other two are the default column family and the index.
        assert_eq!(settings, ["kNoCompression"; column::ALL.len() + 2]);
    }

    #[test]
    fn released_snapshot_causes_no_compaction() {
        let dir = tempfile::tempdir().unwrap();
        let mut options = column_options(column::BODIES);
        options.create_if_missing(true);
        options.set_disable_auto_compactions(true);
        let db = rocksdb::DB::open(&options, &dir).unwrap();
        for key in ["a", "b"] {
            db.put(key, "block").unwrap();
            db.flush().unwrap();
            drop(db.snapshot());
        }
        let pending = db.property_int_value(rocksdb::properties::COMPACTION_PENDING);
        assert_eq!(pending, Ok(Some(0)));
    }

    #[test]
    fn memtables_grow_with_the_database() {
        let buffers = WriteBuffers::install(&mut Options::default());
        for (entries, mib) in [(0, 16), (3 << 20, 24), (10_000_000, 32), (u64::MAX, 32)] {
            buffers.resize(entries);
            assert_eq!(buffers.0.get_buffer_size(), mib << 20);
        }
    }
}
