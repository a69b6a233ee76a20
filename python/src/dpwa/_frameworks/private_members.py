"""The undocumented members of other packages that Dpwa uses, in one table for each package.

A framework may rename them in any release. An override would then never be called, and an
assignment would have no effect, so ``require_members`` checks them before the first step.
``test_private_members.py`` fails if the sources use one that is not here.
"""

from __future__ import annotations

import enum
from typing import NamedTuple


class Moment(enum.IntEnum):
    """When a framework has created a member. All of these precede the first optimizer step."""

    CREATION = enum.auto()
    TRAIN_START = enum.auto()
    FIRST_BATCH = enum.auto()


class Row(NamedTuple):
    """Members of one class or module.

    Attributes:
        owner: The name of the class, or the last part of the name of the module.
        members: Attributes of an instance, such as ``a`` or ``a.b``. ``f(x)`` is the parameter
            ``x`` of the method ``f``.
        since: The first tested version that has them. Dpwa does without them in earlier ones.
        moment: When they can be checked.
    """

    owner: str
    members: list[str]
    since: str = "0"
    moment: Moment = Moment.CREATION


TORCH = [
    Row(
        "torch",
        [
            "_foreach_add_",
            "_foreach_mul_",
            "_C._set_deterministic_algorithms",
            "utils._pytree.tree_map",
        ],
    ),
    Row("torch", ["_foreach_copy_"], since="2.6"),
    Row("Tensor", ["_values", "_version"]),
    Row("DTensor", ["_local_tensor"]),
    Row(
        "Module",
        [
            "_parameters",
            "_buffers",
            "_modules",
            "_non_persistent_buffers_set",
            "_register_load_state_dict_pre_hook",
        ],
    ),
    Row("OptimizedModule", ["_orig_mod"]),
    Row("ActivationWrapper", ["_checkpoint_wrapped_module"]),
    Row("DataLoader", ["_dataset_kind", "_iterator"]),
    Row("LambdaLR", ["_last_lr", "_step_count"]),
    Row("SequentialLR", ["_schedulers", "_milestones"]),
    Row("ChainedScheduler", ["_schedulers"]),
]

TRANSFORMERS = [
    Row(
        "Trainer",
        [
            "_determine_best_metric",
            "_inner_training_loop",
            "_load_optimizer_and_scheduler",
            "_load_rng_state",
            "_maybe_log_save_evaluate",
            "_save_checkpoint",
            "_save_optimizer_and_scheduler",
            "callback_handler.call_event",
            "compute_loss_func",
            "current_flos",
            "get_batch_samples",
            "is_fsdp_enabled",
            "model_accepts_loss_kwargs",
            "save_model(_internal_call)",
            "set_initial_training_values",
        ],
    ),
    Row(
        "Trainer",
        [
            "_run_epoch(num_update_steps_per_epoch)",
            "_run_epoch(steps_in_epoch)",
            "get_total_train_batch_size",
        ],
        since="5.17",
    ),
    Row("Trainer", ["_globalstep_last_logged", "_total_loss_scalar"], moment=Moment.TRAIN_START),
    Row("Trainer", ["_initial_num_input_tokens_seen"], since="5.17", moment=Moment.TRAIN_START),
    Row(
        "Trainer", ["current_gradient_accumulation_steps"], since="5.17", moment=Moment.FIRST_BATCH
    ),
    Row("CometCallback", ["_initialized"]),
    Row("DVCLiveCallback", ["_initialized"]),
    Row("MLflowCallback", ["_initialized"]),
    Row("SwanLabCallback", ["_initialized"]),
    Row("TrackioCallback", ["_initialized"], since="5.17"),
    Row("WandbCallback", ["_initialized"]),
]

DATASETS = [
    Row("IterableDataset", ["_distributed", "_ex_iterable"]),
]

ACCELERATE = [
    Row("DataLoaderAdapter", ["base_dataloader"]),
]

LIGHTNING = [
    Row(
        "Trainer",
        [
            "_accelerator_connector.strategy",
            "_accelerator_connector.use_distributed_sampler",
            "_checkpoint_connector.resume_start",
            "_data_connector.prepare_data",
            "_logger_connector._first_loop_iter",
            "_logger_connector.log_metrics",
            "_logger_connector.update_train_step_metrics",
            "_signal_connector.teardown",
            "fit_loop._combined_loader",
            "fit_loop.epoch_progress.current.processed",
            "fit_loop.epoch_progress.total.processed",
            "fit_loop.max_epochs",
            "fit_loop.min_epochs",
            "fit_loop.restarted_mid_epoch",
            "fit_loop.restarted_on_epoch_end",
            "fit_loop.epoch_loop._batches_that_stepped",
            "fit_loop.epoch_loop._results",
            "fit_loop.epoch_loop._should_check_val_epoch",
            "fit_loop.epoch_loop._should_check_val_fx",
            "fit_loop.epoch_loop.advance",
            "fit_loop.epoch_loop.automatic_optimization._make_zero_grad_fn",
            "fit_loop.epoch_loop.automatic_optimization.optim_progress.optimizer.step.total.completed",
            "fit_loop.epoch_loop.batch_idx",
            "fit_loop.epoch_loop.batch_progress.current.ready",
            "fit_loop.epoch_loop.batch_progress.current.started",
            "fit_loop.epoch_loop.batch_progress.is_last_batch",
            "fit_loop.epoch_loop.manual_optimization.optim_step_progress.total",
            "fit_loop.epoch_loop.max_steps",
            "fit_loop.epoch_loop.min_steps",
            "fit_loop.epoch_loop.on_run_start",
            "fit_loop.epoch_loop.update_lr_schedulers",
        ],
    ),
    Row("Trainer", ["val_check_batch"], moment=Moment.TRAIN_START),
    Row("call", ["_call_callback_hooks", "_call_lightning_module_hook"]),
    Row("_ResultMetric", ["_forward_cache", "is_tensor", "meta.fx", "meta.name", "meta.on_step"]),
    Row("Strategy", ["launcher"]),
    Row("DDPStrategy", ["_start_method"]),
    Row(
        "ModelCheckpoint",
        [
            "_enable_version_counter",
            "_every_n_train_steps",
            "_last_global_step_saved",
            "_monitor_candidates",
            "_save_last_checkpoint",
            "_save_none_monitor_checkpoint",
            "_save_topk_checkpoint",
        ],
    ),
    Row("WeightAveraging", ["_average_model"], since="2.6"),
    Row("CSVLogger", ["_version"]),
    Row("TensorBoardLogger", ["_version"]),
    Row("csv_logs", ["ExperimentWriter._check_log_dir_exists"]),
    Row("LightningOptimizer", ["_optimizer"]),
    Row("DistributedSamplerWrapper", ["dataset._sampler"]),
    Row("_FabricDataLoader", ["_dataloader"]),
]

ULTRALYTICS = [
    Row("BaseTrainer", ["_close_dataloader_mosaic", "_handle_nan_recovery"]),
]

TABLES = {
    "torch": TORCH,
    "transformers": TRANSFORMERS,
    "datasets": DATASETS,
    "accelerate": ACCELERATE,
    "lightning": LIGHTNING,
    "pytorch_lightning": LIGHTNING,
    "ultralytics": ULTRALYTICS,
}
