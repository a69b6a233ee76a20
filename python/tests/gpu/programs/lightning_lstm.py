"""An unchanged Lightning program in float16, whose LSTM has its weights in one buffer for cuDNN."""

import lightning
import torch
from torch import nn

from tests.gpu.programs import notes, tasks


class NextToken(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.embedding = nn.Embedding(tasks.CLASSES, 64)
        self.lstm = nn.LSTM(64, 96, num_layers=2, batch_first=True)
        self.head = nn.Linear(96, tasks.CLASSES)

    def forward(self, tokens, labels):
        hidden, _ = self.lstm(self.embedding(tokens[:, :-1]))
        return nn.functional.cross_entropy(self.head(hidden).flatten(0, 1), labels[:, 1:].flatten())

    def training_step(self, batch, _):
        return self(*batch)

    def on_train_batch_end(self, *_):
        notes.end_step(self)
        buffers = {weight.untyped_storage().data_ptr() for weight in self.lstm.parameters()}
        assert len(buffers) == 1, "the LSTM's weights are no longer in one buffer"

    def configure_optimizers(self):
        optimizer = torch.optim.AdamW(self.parameters(), 5e-3)
        schedule = {"scheduler": tasks.decay(optimizer), "interval": "step"}
        return {"optimizer": optimizer, "lr_scheduler": schedule}


def main():
    lightning.seed_everything(0)
    trainer = lightning.Trainer(
        accelerator="cuda",
        devices=1,
        precision="16-mixed",
        max_epochs=tasks.EPOCHS,
        gradient_clip_val=1.0,
        logger=False,
        enable_progress_bar=False,
        enable_model_summary=False,
    )
    trainer.fit(NextToken(), tasks.loader(tasks.texts, batch=16))
    trainer.save_checkpoint("final.ckpt")

    saved = NextToken()
    saved.load_state_dict(torch.load("final.ckpt", "cpu", weights_only=False)["state_dict"])
    with torch.no_grad():
        notes.write(loss=saved(*tasks.texts(512, tasks.TEST)).item())


if __name__ == "__main__":
    main()
