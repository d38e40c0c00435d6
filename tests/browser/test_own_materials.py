"""A teacher's own lesson and language, in a class."""

from harness import load
from lesson_view import assert_legible
from playwright.sync_api import expect

CHOICES = [f"The shop must ask a bank before it can spend {n} of its coins" for n in range(4)]
LESSON = f"""
network = {{ nodes = 1, mining = false }}
[[step]]
title = "Welcome"
[[step]]
title = "Quiz"
text = "{"Think about everything that we have seen. " * 5}"
question = "Which of the following statements about your payment is true?"
choices = {CHOICES}
"""
SHOWN_ORDER = """async () => {
    const { render } = await import("./assets/common/dom.js");
    const { parties } = await import("./assets/pictures/parts.js");
    const line = document.body.appendChild(document.createElement("p"));
    render(line, parties({ from: 0, to: 1 }, (node) => ["Alice", "Bob"][node]));
    const names = [...line.querySelectorAll("bdi")].sort((a, b) => a.offsetLeft - b.offsetLeft);
    return names.map((name) => name.textContent);
}"""


def test_own_lesson_in_a_partial_right_to_left_language(page, start_class, tmp_path):
    course = tmp_path / "course"
    (course / "languages").mkdir(parents=True)
    (course / "quiz.toml").write_text(LESSON)
    (course / "languages/ar.toml").write_text('direction = "rtl"\n[strings]\nQuiz = "اختبار"')
    lab = start_class("--lessons", course, "--scenario", course / "quiz.toml")
    load(page, lab.control_url)
    title = page.locator("#lesson h2")
    expect(title).to_have_text("Welcome")

    menu = page.get_by_label("Language")
    menu.focus()
    menu.dispatch_event("pointerdown")
    menu.select_option("ar")
    expect(page.locator("html")).to_have_attribute("dir", "rtl")
    expect(page.get_by_role("button", name="Next")).to_have_attribute("aria-disabled", "false")
    page.keyboard.press("ArrowRight")
    expect(title).to_have_text("اختبار")
    expect(page.locator(".choice")).to_have_count(4)
    assert_legible(page, "own-quiz")
    assert page.evaluate(SHOWN_ORDER) == ["Alice", "Bob"]

    questions = []
    page.on("dialog", lambda dialog: (questions.append(dialog.message), dialog.accept()))
    page.get_by_role("button", name="Restart").click()
    expect(title).to_have_text("Welcome")
    assert "the whole class" in questions[0]
