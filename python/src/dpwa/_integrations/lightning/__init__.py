"""Turns a PyTorch Lightning ``Trainer`` into a worker.

The Trainer believes that it trains alone. Dpwa gives it this worker's batches, and overwrites its
counters with those of the whole run. Lightning itself then ends epochs, validates and saves at the
same steps as in one process.

Lightning calls ``strategy.DpwaStrategy``, which passes most calls on to ``fit.Fit``. That object
owns the state of one ``trainer.fit()``, which goes like this:

1. ``launcher`` patches the Trainer until ``fit()`` returns. From now on, each hook of the program's
   callbacks and module passes through ``hooks``.
2. Lightning sets the strategy up. ``plan`` decides how long the run is and how the data is sharded,
   and the strategy creates the ``Fit``.
3. The program's start hooks run. A worker that joins late takes the run's weights before them.
4. ``Fit.begin`` joins the run, with the :class:`dpwa.Training` that ``creation`` builds.
5. In each optimizer step, that training's hooks average the model. ``loops`` then moves the
   counters to the run's position. ``loss`` logs the loss of all workers, ``accumulation`` divides a
   gradient accumulation among them, and ``main_process`` lets another worker take over the
   checkpoints and logs.
6. The last step performs the final merge. ``Fit.end`` saves the result before the program's
   ``on_train_end`` hooks, and ``Fit.finish`` removes Dpwa's hooks after them.

Three modules serve the others. ``internals`` alone touches Lightning's private members and
counters, ``package`` chooses between ``lightning`` and ``pytorch_lightning``, and ``bases`` gives
the strategy its base classes.

A comment that starts with "Trick:" marks each place that uses Lightning or Python in a way that
their authors did not intend.
"""
