//! Private file systems for fault injection (root only): an ext4 image that can simulate a power
//! loss, and a small tmpfs that can be filled up.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use test_support::harness::{holds_within, output_of};

use crate::support::{has_program, is_root, system};

/// Size of the ext4 image: enough for the journal and a few test chains.
const IMAGE_BYTES: u64 = 96 << 20;
/// Perl script that shuts a file system down immediately, using the `FS_IOC_SHUTDOWN` ioctl
/// (`include/uapi/linux/fs.h`) with `EXT4_GOING_FLAGS_NOLOGFLUSH`, as xfstests does. Perl is used
/// because every Debian system has it.
const SHUT_DOWN: &str = r#"open(my $f, "<", $ARGV[0]) or die "open: $!"; my $flags = pack("L", 2);
defined ioctl($f, 0x8004587d, $flags) or die "ioctl: $!";"#;

/// Returns the reason why test file systems cannot be mounted on this machine, if any.
pub fn unavailable() -> Option<String> {
    if !is_root() {
        return Some("mounting file systems requires root".to_owned());
    }
    for program in ["mount", "umount", "losetup", "mkfs.ext4", "perl"] {
        if !has_program(program) {
            return Some(format!("{program} is not installed"));
        }
    }
    let tried = TempDir::new().expect("a temporary directory can be created");
    let mounted = mount(&["-t", "tmpfs", "none"], tried.path());
    let free = output_of(Command::new("losetup").arg("--find"));
    match (mounted, free) {
        (Err(why), _) => Some(format!("cannot mount a file system: {why}")),
        (Ok(_), Ok(found)) if found.status.success() => None,
        _ => Some("there is no free loop device".to_owned()),
    }
}

/// A mounted file system; unmounted when dropped.
struct Mount(PathBuf);

impl Drop for Mount {
    fn drop(&mut self) {
        // A process that is being killed may keep the mount busy for a moment.
        let is_unmounted = holds_within(Duration::from_secs(10), || {
            output_of(Command::new("umount").arg(&self.0)).is_ok_and(|it| it.status.success())
        });
        if !is_unmounted {
            eprintln!("failed to unmount {}", self.0.display());
        }
    }
}

fn mount(what: &[&str], at: &Path) -> Result<Mount, String> {
    let output = output_of(Command::new("mount").args(what).arg(at));
    let output = output.map_err(|error| error.to_string())?;
    match output.status.success() {
        true => Ok(Mount(at.to_owned())),
        false => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
    }
}

/// A loop device; detached on drop.
struct Loop(String);

impl Loop {
    /// Attaches the image with direct I/O, so that it holds exactly what was written to the device.
    fn new(image: &Path) -> Self {
        let image = image.display().to_string();
        Self(system("losetup", &["--find", "--show", "--direct-io=on", &image]))
    }

    /// Returns the device's write counters, and whether it has no I/O in flight.
    fn traffic(&self) -> (String, bool) {
        let name = self.0.trim_start_matches("/dev/");
        let read =
            |file| fs::read_to_string(format!("/sys/block/{name}/{file}")).unwrap_or_default();
        let stat = read("stat");
        // Fields 5 to 7 count writes; field 9 counts in-flight requests.
        let fields: Vec<_> = stat.split_whitespace().collect();
        (fields.get(4..7).unwrap_or_default().join(" "), fields.get(8) == Some(&"0"))
    }
}

impl Drop for Loop {
    fn drop(&mut self) {
        let _ = output_of(Command::new("losetup").args(["--detach", &self.0]));
    }
}

/// An ext4 file system on a loop device. Field order is drop order: unmount, detach, delete.
pub struct Disk {
    mounted: Option<Mount>,
    device: Option<Loop>,
    dir: TempDir,
}

impl Disk {
    /// Creates and mounts a new file system. Lazy initialization is off, so no background writes
    /// occur.
    pub fn new() -> Self {
        let dir = TempDir::new().expect("a temporary directory can be created");
        let image = dir.path().join("image");
        let file = File::create(&image).expect("the file is accessible");
        file.set_len(IMAGE_BYTES).expect("there is space for the image");
        let words = "-q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0";
        let image = image.display().to_string();
        let mut words: Vec<_> = words.split(' ').collect();
        words.push(&image);
        system("mkfs.ext4", &words);
        Self::in_dir(dir)
    }

    fn in_dir(dir: TempDir) -> Self {
        let mut disk = Self { mounted: None, device: None, dir };
        disk.power_on();
        disk
    }

    /// Mounts the file system, which replays its journal.
    fn power_on(&mut self) {
        let device = Loop::new(&self.dir.path().join("image"));
        fs::create_dir_all(self.path()).expect("a directory can be created");
        let mounted = mount(&["-t", "ext4", &device.0], &self.path());
        self.mounted = Some(mounted.unwrap_or_else(|why| panic!("{why}")));
        self.device = Some(device);
    }

    /// Returns the mount point.
    pub fn path(&self) -> PathBuf {
        self.dir.path().join("mounted")
    }

    /// Returns a snapshot of the block device, which is the state that a power loss would leave
    /// now. The writing process must be stopped. Returns `None` if kernel writeback overlapped
    /// every attempt to copy the image.
    pub fn copy(&self) -> Option<Self> {
        let device = self.device.as_ref().expect("the disk is mounted");
        let dir = TempDir::new().expect("a temporary directory can be created");
        let (from, to) = (self.dir.path().join("image"), dir.path().join("image"));
        for _ in 0..20 {
            let (before, idle) = device.traffic();
            let words = ["--sparse=always", &from.display().to_string(), &to.display().to_string()];
            system("cp", &words);
            if idle && device.traffic() == (before, true) {
                return Some(Self::in_dir(dir));
            }
        }
        None
    }

    /// Simulates a power loss, even mid-write. Nothing more reaches the device, and all further I/O
    /// fails.
    pub fn cut(&self) {
        system("perl", &["-e", SHUT_DOWN, &self.path().display().to_string()]);
    }

    /// Remounts the file system after [`Self::cut`]. No process may be using it.
    pub fn repower(&mut self) {
        self.mounted = None;
        self.device = None;
        self.power_on();
    }
}

/// A size-limited tmpfs.
pub struct SmallDisk {
    _mounted: Mount,
    dir: TempDir,
}

impl SmallDisk {
    /// Mounts an empty tmpfs of the given size.
    pub fn new(bytes: u64) -> Self {
        let dir = TempDir::new().expect("a temporary directory can be created");
        let options = format!("size={bytes},mode=0777");
        let mounted = mount(&["-t", "tmpfs", "-o", &options, "none"], dir.path());
        Self { _mounted: mounted.unwrap_or_else(|why| panic!("{why}")), dir }
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Remounts the file system read-only or read-write.
    pub fn set_read_only(&self, read_only: bool) {
        let how = if read_only { "remount,ro" } else { "remount,rw" };
        system("mount", &["-o", how, &self.path().display().to_string()]);
    }

    /// Fills the file system until about `free` bytes remain.
    pub fn fill(&self, free: u64) {
        let path = self.filler();
        let mut file = File::create(&path).expect("the file is accessible");
        let zeros = vec![0; 64 << 10];
        while file.write_all(&zeros).is_ok() {}
        let length = file.metadata().expect("the file has metadata").len();
        file.set_len(length.saturating_sub(free)).expect("the filler file is truncated");
    }

    /// Deletes the filler file.
    pub fn free(&self) {
        crate::support::remove(&self.filler());
    }

    fn filler(&self) -> PathBuf {
        self.path().join("filler")
    }
}
