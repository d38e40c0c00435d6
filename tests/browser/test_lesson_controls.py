"""Back, Next, a presenter's keys, tasks and the list of lessons."""

import pytest
from harness import load, wait_until
from playwright.sync_api import expect

TASK = {"hint": "Use the Pay form.", "learner": 1, "goals": 2, "attacks": False, "coins": None}
TASK |= {"plan": [{"name": None}] * 2, "buttons": []}


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def caption(page):
    return page.locator("#lesson h2")


def add_caption(log, step, waiting=True, **fields):
    fields = {"title": f"Caption {step}", "text": "Text.", "steps": 4, "focus": None, **fields}
    log.add("caption", step=step, waiting=waiting, **fields)


def add_progress(log, node, met):
    log.add("task", step=4, title="Caption 4", node=node, met=met, goals=2)


@pytest.fixture
def actions(page, log):
    """Shows the third caption of a lesson, each with one more block. Collects what the page sends."""
    sent = []

    def respond(route):
        sent.append(route.request.post_data_json)
        route.fulfill(json={"done": "done"})

    page.route("**/api/action", respond)
    log.start(["Alice", "Bob", "Carol"])
    for step in (1, 2, 3):
        add_caption(log, step)
        log.extend(step, step)
        log.t += 1
        if step < 3:
            add_caption(log, step, waiting=False)
    log.send()
    expect(button(page, "Next")).to_be_enabled()
    return sent


def test_back_shows_the_past_and_next_returns_without_an_action(page, actions):
    for name, step in [("Back", 2), ("Back", 1), ("Next", 2), ("Next", 3)]:
        button(page, name).click()
        expect(caption(page)).to_have_text(f"Caption {step}")
        expect(page.locator(".tree-block")).to_have_count(step)
        expect(button(page, "Back")).to_be_enabled(enabled=step > 1)
    expect(page.get_by_text("Replay at")).to_have_count(0)
    assert actions == []
    with page.expect_response("**/api/action"):
        button(page, "Next").click()
    assert actions == [{"action": "next"}]


def test_presenter_keys_step_also_after_a_click_on_a_button(page, actions):
    button(page, "Back").click()
    expect(caption(page)).to_have_text("Caption 2")
    pairs = [("PageUp", "PageDown"), ("ArrowLeft", "ArrowRight"), ("ArrowUp", "Space")]
    for backward, forward in pairs:
        page.keyboard.press(backward)
        expect(caption(page)).to_have_text("Caption 1")
        page.keyboard.press(forward)
        expect(caption(page)).to_have_text("Caption 2")
    page.keyboard.press("PageDown")
    with page.expect_response("**/api/action"):
        page.keyboard.press("PageDown")
    assert actions == [{"action": "next"}]


def test_held_key_takes_one_step(page, actions):
    for _ in range(3):
        page.keyboard.down("PageUp")
    page.keyboard.up("PageUp")
    page.evaluate("new Promise(requestAnimationFrame)")
    expect(caption(page)).to_have_text("Caption 2")


def test_other_keys_are_left_to_fields_the_slider_and_buttons(page, actions):
    page.get_by_role("tab", name="Payments").click()
    page.get_by_label("Coins").press("ArrowUp")
    page.get_by_label("Coins").press("d")
    page.get_by_role("slider").press("ArrowUp")
    page.get_by_role("tab", name="Payments").press("ArrowRight")
    with page.expect_response("**/api/action"):
        button(page, "Add node").press("Space")
    assert actions == [{"action": "add"}]
    expect(caption(page)).to_have_text("Caption 3")


def test_page_keys_step_while_a_field_or_a_menu_has_the_focus(page, actions):
    page.get_by_role("tab", name="Payments").click()
    for label in ["Coins", "From", "Time"]:
        page.get_by_label(label, exact=True).press("PageUp")
        expect(caption(page)).to_have_text("Caption 2")
        page.keyboard.press("PageDown")
        expect(caption(page)).to_have_text("Caption 3")
        expect(page.get_by_label("Coins")).to_be_enabled()


def test_phones_follow_back_and_return_to_the_present(page, log, actions):
    log.add("class", locked=False, paused=False, attacks=False)
    log.send()
    wait_until(page, lambda: actions)
    for name in ["Back", "Back", "Next", "Back to now"]:
        with page.expect_request("**/api/action"):
            button(page, name).click()
    expected = [{"action": "class", "step": step} for step in [0, 2, 1, 2, 0]]
    wait_until(page, lambda: actions == expected, lambda: actions)


@pytest.mark.long
def test_tab_remembers_its_view_and_a_viewer_sees_a_pause_and_the_end(page, quarry):
    lab = quarry.start_class("--scenario", "double-spend")
    load(page, lab.watch_url())
    expect(page.get_by_role("link", name="Join the class")).to_be_visible()
    expect(caption(page)).to_have_text("Four nodes agree")
    expect(button(page, "Next")).to_have_count(0)
    for view in ["dashboard", "lesson"]:
        page.keyboard.press("d")
        load(page)
        expect(caption(page)).to_be_visible()
        expect(page.locator("body")).to_have_attribute("data-view", view)
    lab.act(action="class", paused=True)
    expect(page.locator(".conditions")).to_have_text("Class paused")
    quarry.run("network", "down")
    expect(page.locator(".conditions")).to_have_text("Disconnected")


@pytest.mark.long
def test_translated_view_folds_the_sentences_of_the_lab_away(page, start_lab):
    lab = start_lab("--scenario", "double-spend")
    load(page, lab.control_url)
    expect(button(page, "Next")).to_be_enabled()
    page.get_by_label("Language").select_option("es")
    expect(page.locator("html")).to_have_attribute("lang", "es")
    lab.act(action="kill", node="shop")
    page.route("**/api/action", lambda route: route.fulfill(status=400, json={"error": "no way"}))
    page.locator("#lesson .actions button").first.click()
    for part, sentence in [("#toast", "no way"), ("#lesson", "This step assumes")]:
        expect(page.locator(f"{part} details [lang=en]")).to_contain_text(sentence)
        assert sentence not in page.locator(part).inner_text()
    page.keyboard.press("d")
    expect(page.locator("html")).to_have_attribute("lang", "en")


def test_task_shows_its_hint_and_progress_and_completes_the_lesson(page, log, actions):
    add_caption(log, 4, waiting=False, task=TASK)
    add_progress(log, 1, 1)
    log.send()
    task = page.locator(".task")
    expect(task).to_contain_text("Task for Alice: 1 of 2 done")
    expect(task).not_to_contain_text(TASK["hint"])
    expect(page.get_by_text("Lesson complete")).to_have_count(0)
    button(page, "Hint").click()
    expect(task).to_contain_text(TASK["hint"])

    log.t = 83
    add_progress(log, 1, 2)
    log.send()
    expect(task).to_contain_text("Done at 1:23")
    expect(page.get_by_text("Lesson complete")).to_be_visible()
    page.keyboard.press("d")
    expect(page.get_by_text("Press D for the dashboard")).to_be_visible()
    expect(task.locator("[data-met=true]")).to_have_text(["Goal 1", "Goal 2"])


def test_list_leads_through_the_lessons_and_back_to_the_lab(page, start_lab):
    lab = start_lab("--nodes", 2, "--no-mine")
    lessons = [lesson["name"] for lesson in lab.request("api/lessons")["lessons"]]
    load(page, lab.control_url)
    button(page, "Lessons").click()
    page.locator('[data-lesson="double-spend"]').click()
    expect(caption(page)).to_have_text("Four nodes agree")

    lesson = page.locator("#lesson")
    for step in range(1, 20):
        expect(lesson).to_have_attribute("data-step", str(step))
        expect(button(page, "Next").or_(button(page, "Next lesson"))).to_be_enabled()
        if button(page, "Next lesson").is_visible():
            break
        page.keyboard.press("ArrowRight")
    page.evaluate("""new MutationObserver(() => { window.hasSwitched = true; })
        .observe(document.body, {attributeFilter: ["data-view"]})""")
    button(page, "Next lesson").click()
    expect(lesson).to_have_attribute("data-step", "1")
    assert not page.evaluate("window.hasSwitched")
    following = lessons[lessons.index("double-spend") + 1]
    expect(page.locator("[aria-current]")).to_have_attribute("data-lesson", following)

    button(page, "Lessons").click()
    button(page, "Back to the lab").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("All 2 nodes are on one chain.")
    expect(lesson).to_be_hidden()


def test_scenario_without_captions_restarts(page, start_lab, tmp_path):
    scenario = tmp_path / "silent.toml"
    scenario.write_text('[network]\nmining = false\n[[step]]\naction = "mine"\nnode = 1\n')
    lab = start_lab("--scenario", scenario)
    load(page, lab.control_url)
    expect(page.locator(".tree-block")).to_have_count(2)
    lab.act(action="mine", node=1, count=2)
    expect(page.locator(".tree-block")).to_have_count(4)
    button(page, "Restart").click()
    expect(page.locator(".tree-block")).to_have_count(2)
