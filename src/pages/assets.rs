//! The files of the dashboard, embedded in the binary.

/// Pairs each file name with its content in the directory `$dir`.
macro_rules! embed {
    ($dir:literal: $($name:literal),+ $(,)?) => {
        &[$(($name, include_str!(concat!($dir, $name)))),+]
    };
}

/// The files that the explorer uses too. They are served beside the dashboard's own.
const SHARED: &[(&str, &str)] = embed!("../explorer/assets/shared/":
    "block-tree.css",
    "block-tree.js",
    "theme.css",
    "tree-layout.js",
);

/// The files of the dashboard and of the student's page.
const PAGES: &[(&str, &str)] = embed!("assets/":
    "icon.svg",
    "index.html",
    "join.html",
    "main.js",
    "student-main.js",
    "common/dom.js",
    "common/language.js",
    "common/numbers.js",
    "common/sha256.js",
    "common/transport.js",
    "common/widgets.js",
    "common/words.js",
    "dashboard/block-panel.js",
    "dashboard/charts.js",
    "dashboard/class-bar.js",
    "dashboard/class-notices.js",
    "dashboard/class.css",
    "dashboard/details.js",
    "dashboard/event-list.js",
    "dashboard/gate.js",
    "dashboard/graph-layout.js",
    "dashboard/group-table.js",
    "dashboard/header.js",
    "dashboard/headline.js",
    "dashboard/invitation.js",
    "dashboard/link-panel.js",
    "dashboard/mining-controls.js",
    "dashboard/network-controls.js",
    "dashboard/node-panel.js",
    "dashboard/node-table.js",
    "dashboard/page.css",
    "dashboard/panels.css",
    "dashboard/payment-list.js",
    "dashboard/roster.js",
    "dashboard/scrubber.js",
    "dashboard/topology-labels.js",
    "dashboard/topology.css",
    "dashboard/topology.js",
    "dashboard/transaction-forms.js",
    "dashboard/transaction-panel.js",
    "dashboard/tree-scene.js",
    "lessons/balances-panel.js",
    "lessons/branches-panel.js",
    "lessons/difficulty-panel.js",
    "lessons/goal-board.js",
    "lessons/lanes.js",
    "lessons/lesson-bar.js",
    "lessons/lesson-list.js",
    "lessons/lesson-panels.css",
    "lessons/lesson-panels.js",
    "lessons/lesson-view.css",
    "lessons/lesson.js",
    "lessons/mempool-panel.js",
    "lessons/names.js",
    "lessons/network-panel.js",
    "lessons/phones.js",
    "lessons/presenter.js",
    "lessons/question.js",
    "lessons/revenue-panel.js",
    "lessons/stage.js",
    "lessons/steps.js",
    "lessons/task.js",
    "lessons/views.js",
    "model/api.js",
    "model/census.js",
    "model/classroom.js",
    "model/feed.js",
    "model/history.js",
    "model/model.js",
    "model/records.js",
    "model/snapshot.js",
    "model/statistics.js",
    "model/story.js",
    "model/stream.js",
    "model/view.js",
    "pictures/blocks.js",
    "pictures/edited-chain.js",
    "pictures/fork.js",
    "pictures/hash.js",
    "pictures/ledger.js",
    "pictures/merkle.js",
    "pictures/ownership.js",
    "pictures/parts.js",
    "pictures/pictures.css",
    "pictures/pictures.js",
    "pictures/signature.js",
    "student/actions.js",
    "student/api.js",
    "student/attack.js",
    "student/banners.js",
    "student/chain.js",
    "student/errors.js",
    "student/finds.js",
    "student/join.js",
    "student/lesson.js",
    "student/miner-worker.js",
    "student/miner.js",
    "student/mining.js",
    "student/moves.js",
    "student/network.js",
    "student/notices.js",
    "student/pay.js",
    "student/question.js",
    "student/queue.js",
    "student/session.js",
    "student/storage.js",
    "student/student.css",
    "student/task.js",
    "student/wallet.js",
    "student/widgets.js",
);

/// The Spanish translation is served as a template for translators, because it has every string.
const LANGUAGES: &[(&str, &str)] = &[("languages/es.toml", super::language::SPANISH)];

/// Returns the content type and the content of a file.
pub fn find(name: &str) -> Option<(&'static str, &'static str)> {
    let (_, body) = PAGES.iter().chain(SHARED).chain(LANGUAGES).find(|(file, _)| *file == name)?;
    let (_, extension) = name.rsplit_once('.')?;
    let content_type = match extension {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "toml" => "text/plain; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    };
    Some((content_type, body))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::find;

    fn assert_served(dir: &Path, prefix: &str) {
        for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
            let name = format!("{prefix}{}", entry.file_name().display());
            if entry.path().is_dir() {
                assert_served(&entry.path(), &format!("{name}/"));
            } else {
                assert!(find(&name).is_some(), "{name} is not embedded");
            }
        }
    }

    #[test]
    fn every_asset_file_is_served() {
        for dir in ["assets", "../explorer/assets/shared"] {
            assert_served(&Path::new(env!("CARGO_MANIFEST_DIR")).join(dir), "");
        }
    }

    #[test]
    fn other_names_are_not_served() {
        for name in ["", "missing.js", "../assets.rs", "assets/index.html"] {
            assert_eq!(find(name), None, "{name}");
        }
    }
}
