"""A Trainer that stops after the steps in its first argument, and resumes if it has a second."""

import sys

from torch import nn

#: the end of the summary of a run that can go on
CONTINUES = "To continue the run, resume from its last checkpoint."
STEPS = 60
DATA = [{"labels": number} for number in range(STEPS)]


class Net(nn.Linear):
    def __init__(self):
        super().__init__(1, 1)

    def forward(self, labels):
        return {"loss": (self.weight - 1).square().sum()}


def time_limit(steps):
    from transformers import TrainerCallback

    class TimeLimit(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            control.should_training_stop |= state.global_step >= steps

    return TimeLimit()


def with_trainer(callbacks, resumes=False, output_dir="../out", **options):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    args = TrainingArguments(
        output_dir,
        use_cpu=True,
        disable_tqdm=True,
        report_to="none",
        num_train_epochs=1,
        per_device_train_batch_size=1,
        **options,
    )
    trainer = Trainer(Net(), args, train_dataset=DATA, eval_dataset=DATA[:1], callbacks=callbacks)
    prepare_trainer(trainer).train(resume_from_checkpoint=resumes)
    return trainer.dpwa.summary


if __name__ == "__main__":
    summary = with_trainer([time_limit(int(sys.argv[1]))], resumes=len(sys.argv) > 2)
    print("Outcome:", summary.outcome, summary.samples_read)
