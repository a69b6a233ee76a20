"""Translates a feed into the plan of the run. ``dpwa_plan`` in ``dpwa.h`` documents its fields."""

from __future__ import annotations

import math

from .._native import abi
from .._native.library import create_plan
from .feed import DataMode, Feed
from .loaders import batch_size_of, data_loader_of, innermost, length_of, prefetch_factor_of
from .share import Share

# The plan's ``batched_items`` if it counts whole batches, and the size of the dataset is unknown.
UNKNOWN_ITEMS = -1


def plan_for(feed: Feed, steps: int) -> abi.Plan:
    """Returns the plan for a number of global steps, which is 0 if only the epochs are known."""
    mode = _mode_of(feed)
    samples_per_step = feed.batch_size() * feed.accumulation
    if feed.epochs is None:
        plan = create_plan(mode, abi.STEPS, steps, samples=0, batch=samples_per_step)
    else:
        plan = create_plan(mode, abi.EPOCHS, feed.epochs, samples=0, batch=samples_per_step)
    plan.workers_per_step = feed.workers_per_step
    plan.accumulation = feed.accumulation
    plan.recipe_accumulation = feed.accumulation * feed.split
    plan.batched_items = _batched_items(feed)
    plan.has_reward = feed.is_on_policy
    if feed.has_own_data and mode is DataMode.COUNTED:
        plan.own_data_size = (feed.steps_per_epoch or 0) * samples_per_step

    if feed.engine_chooses:
        _describe_draws(plan, feed, steps)
    elif feed.epochs is not None:
        steps_per_epoch = max(1, round(steps / feed.epochs))
        plan.samples = steps_per_epoch * plan.batch
    return plan


def _mode_of(feed: Feed) -> DataMode:
    if feed.has_own_data and feed.epochs is not None:
        return DataMode.OWN_DATA
    if not feed.engine_chooses:
        return DataMode.COUNTED
    if feed.is_common_stream:
        return DataMode.STREAM
    return DataMode.DIVIDED


def _batched_items(feed: Feed) -> int:
    """Returns 0 if the plan counts samples, or the size of the dataset if it counts batches."""
    if feed.share is None:
        return 0 if batch_size_of(innermost(feed.loader)) else UNKNOWN_ITEMS
    if feed.share.batching.size:
        return 0
    return length_of(data_loader_of(feed.loader).dataset) or UNKNOWN_ITEMS


def _describe_draws(plan: abi.Plan, feed: Feed, steps: int) -> None:
    """Adds the fields that the engine needs to choose the samples."""
    share = feed.share
    assert share is not None
    plan.samples = share.order.samples
    plan.seed = share.seed
    if feed.stream is not None:
        plan.shards = feed.stream.shards

    loader = data_loader_of(feed.loader)
    prefetched_batches = loader.num_workers * prefetch_factor_of(loader)
    plan.prefetch = math.ceil(prefetched_batches / feed.accumulation)

    if share.order.repeats > 1:
        _count_repeats_once(plan, feed, steps, share.order.repeats)
    elif feed.epochs is None and feed.steps_after_pass:
        _allow_for_short_steps(plan, feed, share)


def _count_repeats_once(plan: abi.Plan, feed: Feed, steps: int, repeats: int) -> None:
    """Adapts the plan to a sampler that repeats each batch. All repeats come from a single draw."""
    plan.batch = max(1, feed.accumulation // repeats)
    plan.steps_with_repeats = steps
    if not feed.epochs:
        draws = steps * feed.accumulation / repeats
        plan.length = math.ceil(draws / plan.batch)


def _allow_for_short_steps(plan: abi.Plan, feed: Feed, share: Share) -> None:
    """Plans with the mean size of a step, because the last step of each epoch may be short."""
    batches_per_epoch = share.draws_per_epoch
    if not batches_per_epoch:
        return
    steps_per_epoch = math.ceil(batches_per_epoch / plan.recipe_accumulation)
    mean_samples = share.samples_per_batch * batches_per_epoch / steps_per_epoch
    if feed.workers_per_step:
        full_samples = share.samples_per_batch * plan.recipe_accumulation
        plan.workers_per_step *= mean_samples / full_samples
    else:
        plan.batch = round(mean_samples)
