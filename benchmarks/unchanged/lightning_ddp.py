"""An ordinary Lightning script for DDP. Its arguments are the folder of a model, a file of texts, the batch size and the learning rate."""
import json
import sys

import lightning as L
import torch
from torch.utils.data import DataLoader
from transformers import AutoModelForCausalLM, AutoTokenizer, get_cosine_schedule_with_warmup

folder, file, batch_size, rate = sys.argv[1:]


class LanguageModel(L.LightningModule):
    def __init__(self):
        super().__init__()
        self.model = AutoModelForCausalLM.from_pretrained(folder).train()

    def training_step(self, batch):
        return self.model(batch, labels=batch).loss

    def configure_optimizers(self):
        optimizer = torch.optim.AdamW(self.parameters(), float(rate))
        scheduler = get_cosine_schedule_with_warmup(optimizer, 20, self.trainer.estimated_stepping_batches)
        return {"optimizer": optimizer, "lr_scheduler": {"scheduler": scheduler, "interval": "step"}}


with open(file) as lines:
    tokens = torch.tensor(AutoTokenizer.from_pretrained(folder)([json.loads(line)["text"] for line in lines])["input_ids"])
module = LanguageModel()
trainer = L.Trainer(strategy="ddp", accelerator="cpu", devices=2, precision="bf16-mixed", max_epochs=1, default_root_dir="out")
trainer.fit(module, DataLoader(tokens, int(batch_size), shuffle=True))
if trainer.is_global_zero:
    module.model.save_pretrained("out")
