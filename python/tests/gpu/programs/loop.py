"""The plain training loop, of which each subclass changes a part."""

import torch

import dpwa
from tests.gpu.programs import notes, tasks


class Loop:
    def __init__(self):
        dpwa.init()
        self.model = self.create_model().to("cuda")
        self.optimizer = self.create_optimizer()
        self.scheduler = tasks.decay(self.optimizer)

    def create_model(self):
        return tasks.mlp()

    def create_optimizer(self):
        return torch.optim.AdamW(self.model.parameters(), 3e-3)

    def create_loader(self):
        return tasks.loader()

    def run(self):
        self.join()
        self.train()
        self.save(self.loader.finish())

    def join(self, **options):
        self.loader = dpwa.join(
            self.model,
            self.optimizer,
            self.create_loader(),
            tasks.EPOCHS,
            scheduler=self.scheduler,
            **options,
        )
        self.training = self.loader.training

    def train(self):
        for _ in range(self.training.epoch, tasks.EPOCHS):
            self.train_epoch()

    def train_epoch(self):
        for batch in self.loader:
            self.step(batch)

    def step(self, batch):
        self.training.loss = self.compute_gradients(batch)
        self.update()
        self.scheduler.step()
        self.end_step()

    def compute_gradients(self, batch):
        self.optimizer.zero_grad()
        loss = tasks.loss_of(self.model, batch)
        loss.backward()
        return loss

    def update(self):
        self.optimizer.step()

    def end_step(self):
        notes.end_step(self.model)

    def save(self, result):
        result.save("model.pt", notes.save_and_evaluate(self.model, self.create_model()))
