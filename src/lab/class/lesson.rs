//! A lesson as the students follow it: its steps, their answers and their progress with a task.
//!
//! A lesson is a scenario with steps. Each step has a *caption*, the text that the class sees, and
//! may have a question or a task. An *inspection* shows the parts of a payment, or of a forged
//! copy. A student's *ID* is the position in the class's roster.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use quarry_sim::error::LabError;
use quarry_sim::model::caption::{Question, TaskTerms};
use quarry_sim::model::event::{Event, Record};
use quarry_sim::model::inspection::Inspection;
use quarry_sim::model::status::{Answer, LessonEntry};
use serde::Serialize;

use super::ledger::{Ledger, Terms};
use super::rejection::{Reason, Rejection};

/// What all students see of one step.
#[derive(Clone, Default, Serialize)]
pub(crate) struct StepView {
    pub(crate) caption: Option<Record>,
    /// The latest original, and then the latest falsified copy of it.
    inspections: Vec<Record>,
    /// The payments that have waited longest in the mempool of node 1.
    mempool: Vec<Terms>,
}

/// What one student sees of the lesson. `docs/reference/lab.md` describes the keys.
#[derive(Serialize)]
pub(crate) struct LessonPage {
    name: String,
    title: String,
    #[serde(flatten)]
    pub(crate) view: StepView,
    met: usize,
    choice: Option<usize>,
    previous_choice: Option<usize>,
    open: bool,
    reviewing: bool,
    own: Option<Inspection>,
}

/// The state of the running lesson, built from the log's records and the students' answers.
#[derive(Default)]
pub(super) struct Lesson {
    /// The lesson's name, title and description.
    pub(super) entry: LessonEntry,
    caption: Option<Arc<Record>>,
    inspections: Vec<Record>,
    /// Each step as the class last saw it.
    past: BTreeMap<usize, StepView>,
    /// The earlier step to which the teacher has gone back.
    reviewed: Option<usize>,
    /// The steps that have a task.
    pub(super) task_steps: Vec<usize>,
    /// The present step.
    pub(super) step: usize,
    /// The task of the present step.
    pub(super) task: Option<TaskTerms>,
    /// How many goals of that task each node has met. The key is `None` for a task of the whole
    /// class.
    met: HashMap<Option<usize>, usize>,
    /// Whether a task has given the students nodes, which they keep until the lesson ends.
    pub(super) has_students: bool,
    /// Each student's choice, by the step and the student's ID.
    choices: HashMap<(usize, usize), usize>,
    /// Each student's latest payment, by the ID.
    pub(super) payments: HashMap<usize, Inspection>,
}

impl Lesson {
    pub(super) fn new(entry: LessonEntry, task_steps: Vec<usize>) -> Self {
        Self { entry, task_steps, ..Self::default() }
    }

    /// Applies the next record. Returns true if it changes the pages of all students.
    pub(super) fn apply(&mut self, record: &Arc<Record>, ledger: &Ledger) -> bool {
        match &record.event {
            // A message of the lab's own interrupts a step, but does not end it.
            Event::Caption { status: Some(_), .. } => self.caption = Some(Arc::clone(record)),
            Event::Caption { task, step, .. } => {
                self.caption = Some(Arc::clone(record));
                self.past.insert(*step, self.present_view(ledger));
                if self.step != *step {
                    self.step = *step;
                    self.task = task.as_deref().cloned();
                    self.reviewed = None;
                    self.has_students |= task.as_ref().is_some_and(|task| task.learner.is_some());
                    self.met.clear();
                }
            }
            Event::Inspection(inspection) => {
                // An original replaces everything, and a forgery replaces only an earlier forgery.
                let is_forgery = inspection.kind.is_some();
                self.inspections.truncate(if is_forgery { 1 } else { 0 });
                self.inspections.push(Record::clone(record));
            }
            Event::Task { node, met, .. } => {
                self.met.insert(*node, *met);
                return node.is_none();
            }
            _ => return false,
        }
        true
    }

    /// Returns what all students see of the present step.
    fn present_view(&self, ledger: &Ledger) -> StepView {
        StepView {
            caption: self.caption.as_deref().cloned(),
            inspections: self.inspections.clone(),
            mempool: ledger.arrivals(1),
        }
    }

    /// Shows an earlier step on the pages or, with 0, the present one.
    pub(super) fn review(&mut self, step: usize) -> Result<(), LabError> {
        if step != 0 && !self.past.contains_key(&step) {
            return Err(LabError::invalid(format!("the lesson has not shown step {step}")));
        }
        let is_earlier = (1..self.step).contains(&step);
        self.reviewed = is_earlier.then_some(step);
        Ok(())
    }

    /// Returns the question that accepts answers. The Next button closes a question, before the
    /// network shows its answer.
    fn open_question(&self) -> Option<&Question> {
        match &self.caption.as_ref()?.event {
            Event::Caption { question, waiting, step, steps, .. } if *waiting || step == steps => {
                question.as_deref()
            }
            _ => None,
        }
    }

    /// Accepts a student's choice. Returns it as the roster stores it, and the new tally.
    pub(super) fn answer(
        &mut self,
        id: usize,
        step: usize,
        choice: usize,
    ) -> Result<(Answer, Event), Rejection> {
        if step != self.step {
            return Err(closed());
        }
        let question = self.open_question().ok_or_else(closed)?;
        let mut counts = vec![0; question.choices.len()];
        if !(1..=counts.len()).contains(&choice) {
            return Err(
                LabError::invalid(format!("`choice` must be from 1 to {}", counts.len())).into()
            );
        }

        let answer = Answer {
            lesson: self.entry.name.clone(),
            step,
            question: question.text.clone(),
            choice: question.choices[choice - 1].clone(),
            correct: question.answer.map(|right| right == choice),
        };
        self.choices.insert((step, id), choice);
        for (&(answered_step, _), &choice) in &self.choices {
            if answered_step == step {
                counts[choice - 1] += 1;
            }
        }
        Ok((answer, Event::Tally { step, counts }))
    }

    /// What the student with this ID and node sees.
    pub(super) fn page(&self, id: usize, node: Option<usize>, ledger: &Ledger) -> LessonPage {
        let step = self.reviewed.unwrap_or(self.step);
        let choice = |step| self.choices.get(&(step, id)).copied();
        LessonPage {
            name: self.entry.name.clone(),
            title: self.entry.title.clone(),
            view: match self.reviewed {
                Some(step) => self.past[&step].clone(),
                None => self.present_view(ledger),
            },
            met: self.met.get(&node).or(self.met.get(&None)).copied().unwrap_or(0),
            choice: choice(step),
            previous_choice: choice(step.saturating_sub(1)),
            open: self.reviewed.is_none() && self.open_question().is_some(),
            reviewing: self.reviewed.is_some(),
            own: self.payments.get(&id).cloned(),
        }
    }
}

/// Returns the rejection of an answer to a question that is not open.
pub(super) fn closed() -> Rejection {
    Reason::Closed.because("That question is closed.")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn lesson() -> Lesson {
        let [name, title, description] = ["fees", "Fees", ""].map(str::to_owned);
        Lesson::new(LessonEntry { name, title, description }, Vec::new())
    }

    fn apply(lesson: &mut Lesson, event: Event) {
        lesson.apply(&Arc::new(Record { t: 0.0, event }), &Ledger::default());
    }

    fn ask(lesson: &mut Lesson, step: usize, waiting: bool) {
        let question = Question {
            text: "Why?".into(),
            choices: vec!["A".into(), "B".into()],
            answer: Some(2),
        };
        let caption = Event::Caption {
            title: String::new(),
            text: String::new(),
            step,
            steps: 9,
            waiting,
            focus: None,
            status: None,
            show: None,
            task: None,
            question: Some(Box::new(question)),
            resolution: None,
        };
        apply(lesson, caption);
    }

    fn page(lesson: &Lesson) -> Value {
        json!(lesson.page(1, Some(5), &Ledger::default()))
    }

    #[test]
    fn student_has_one_answer_which_can_change_until_next() {
        let mut lesson = lesson();
        ask(&mut lesson, 1, true);
        assert_eq!(
            page(&lesson)["caption"]["question"],
            json!({ "text": "Why?", "choices": ["A", "B"] })
        );
        for (id, choice, counts) in [(1, 1, [1, 0]), (2, 1, [2, 0]), (1, 2, [1, 1])] {
            let (answer, tally) = lesson.answer(id, 1, choice).unwrap();
            assert_eq!(answer.correct, Some(choice == 2));
            assert_eq!(json!(tally)["counts"], json!(counts));
        }
        for (step, choice) in [(1, 0), (1, 3), (2, 1)] {
            assert!(lesson.answer(1, step, choice).is_err());
        }
        ask(&mut lesson, 1, false);
        assert!(lesson.answer(1, 1, 1).is_err());
        ask(&mut lesson, 2, true);
        let page = page(&lesson);
        assert_eq!(json!([page["previous_choice"], page["choice"]]), json!([2, null]));
    }

    #[test]
    fn pages_show_an_earlier_step_until_the_lesson_goes_on() {
        let mut lesson = lesson();
        let shown =
            |lesson: &Lesson| json!([page(lesson)["caption"]["step"], page(lesson)["open"]]);
        ask(&mut lesson, 1, true);
        ask(&mut lesson, 2, true);
        assert!(lesson.review(3).is_err());
        lesson.review(1).unwrap();
        assert_eq!(shown(&lesson), json!([1, false]));
        ask(&mut lesson, 3, true);
        assert_eq!(shown(&lesson), json!([3, true]));
    }

    #[test]
    fn page_follows_its_own_node_and_the_whole_class() {
        for (node, expected) in [(Some(5), 1), (None, 1), (Some(6), 0)] {
            let mut lesson = lesson();
            apply(
                &mut lesson,
                Event::Task { step: 1, title: String::new(), node, met: 1, goals: 2 },
            );
            assert_eq!(page(&lesson)["met"], expected);
        }
    }
}
