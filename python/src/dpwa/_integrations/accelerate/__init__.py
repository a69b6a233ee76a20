"""Makes an Accelerate script of the usual template a worker, without an edit.

Such a script has its own loop, so there is no trainer to patch. Dpwa notes what the script
prepares. When the script iterates over its first prepared loader, ``template`` reads its variables,
and a ``worker`` joins the run and supplies the batches.

A script may read that loader earlier, for example to fill a cache, and may join the run by itself.
So one that does not fit the template is refused only when it steps a prepared optimizer.
"""

from __future__ import annotations

import os
import sys
import weakref
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any, Callable

from ..._patches.joining import trains_outside_run
from ..._patches.members import wrap
from ..._process import identity, nesting

if TYPE_CHECKING:
    import torch
    from accelerate import Accelerator
    from accelerate.optimizer import AcceleratedOptimizer
    from torch.utils.data import DataLoader

    from .template import OtherScriptError, Prepared
    from .worker import ScriptWorker


class ScriptHooks:
    """The wrappers around Accelerate's methods, and what they have seen of the script.

    They import the other modules late, because importing an adapter tells ``dpwa run`` that the
    program joins by itself.

    Args:
        applies: Returns ``False`` if the program uses Dpwa itself.
    """

    def __init__(self, applies: Callable[[], bool]) -> None:
        self._applies = applies
        self._prepared: weakref.WeakKeyDictionary[Accelerator, Prepared] = (
            weakref.WeakKeyDictionary()
        )
        self._has_loaded_state = False
        self._tracker_arguments: tuple[tuple[Any, ...], dict[str, Any]] | None = None
        self._misfit: OtherScriptError | None = None  #: why the script's last loop has not joined
        self._worker: ScriptWorker | None = None
        self._loader: DataLoader | None = None  #: the loader for which the worker stands in

    def install(self, accelerate: ModuleType) -> None:
        accelerator = accelerate.Accelerator
        wrap(accelerator, "prepare", self._prepare)
        wrap(accelerator, "load_state", self._load_state)
        wrap(accelerator, "init_trackers", self._init_trackers)
        wrap(accelerator, "backward", self._backward)
        wrap(accelerator, "log", self._log)
        wrap(accelerate.optimizer.AcceleratedOptimizer, "step", self._step)
        wrap(accelerate.data_loader.DataLoaderShard, "__iter__", self._iterate)
        wrap(accelerate.data_loader.DataLoaderDispatcher, "__iter__", self._iterate)
        for module in (accelerate, accelerate.accelerator, accelerate.data_loader):
            wrap(module, "skip_first_batches", self._skip_first_batches)

    # Before the loop.

    def _prepare(
        self,
        prepare: Callable[..., object],
        accelerator: Accelerator,
        *objects: object,
        **kwargs: Any,
    ) -> object:
        from .template import Prepared

        result = prepare(accelerator, *objects, **kwargs)
        if self._may_join():
            prepared = self._prepared.setdefault(accelerator, Prepared())
            for one in result if len(objects) > 1 and isinstance(result, tuple) else [result]:
                prepared.add(one)
            # Only the main process has created this folder, but all look for checkpoints in it.
            if accelerator.project_dir and not identity.is_main_process():
                os.makedirs(accelerator.project_dir, exist_ok=True)
        return result

    def _load_state(self, load: Callable[..., object], *args: Any, **kwargs: Any) -> object:
        self._has_loaded_state = True
        return load(*args, **kwargs)

    def _init_trackers(
        self, initialize: Callable[..., None], accelerator: Accelerator, *args: Any, **kwargs: Any
    ) -> None:
        self._tracker_arguments = (args, kwargs)
        initialize(accelerator, *args, **kwargs)

    def _start_trackers(self, accelerator: Accelerator) -> None:
        """Starts the trackers in a worker that was not the main process when the script did so."""
        lacks_trackers = accelerator.log_with and not accelerator.trackers
        if lacks_trackers and not identity.starts_run(identity.worker_info()):
            # Under a guard for the main process, this worker has not even seen the project's name.
            args, kwargs = self._tracker_arguments or ((Path(sys.argv[0]).stem,), {})
            accelerator.init_trackers(*args, **kwargs)

    def _may_join(self) -> bool:
        return identity.current_training() is None and not nesting.is_nested()

    # The loop.

    def _iterate(self, iterate: Callable[..., Iterator[Any]], loader: DataLoader) -> Iterator[Any]:
        from .template import find_variables

        worker = self._worker_for(loader)
        if worker is not None:
            return worker.epoch(find_variables())
        if self._worker:
            return self._worker.evaluate(iterate(loader))
        return iterate(loader)

    def _skip_first_batches(
        self, skip: Callable[..., object], dataloader: DataLoader, *args: Any, **kwargs: Any
    ) -> object:
        if self._worker_for(dataloader):
            return dataloader  # the run knows which batches are left
        return skip(dataloader, *args, **kwargs)

    def _worker_for(self, loader: DataLoader) -> ScriptWorker | None:
        """Returns the worker that supplies a loader's batches. It joins the run if it can."""
        if self._may_join():
            for accelerator, prepared in list(self._prepared.items()):
                if prepared.loader is loader:
                    self._join(accelerator, prepared)
        if self._worker and self._loader is loader and not self._worker.has_ended:
            return self._worker
        return None

    def _join(self, accelerator: Accelerator, prepared: Prepared) -> None:
        from .template import OtherScriptError, find_variables, read_script

        try:
            variables = find_variables()
            script = read_script(accelerator, prepared, variables, self._has_loaded_state)
        except OtherScriptError as misfit:
            self._misfit = misfit.with_traceback(None)
            return
        if not self._applies():
            return

        from .worker import ScriptWorker

        self._loader = prepared.loader
        self._worker = ScriptWorker(
            accelerator, script, variables, lambda: self._start_trackers(accelerator)
        )

    def _backward(
        self,
        backward: Callable[..., None],
        accelerator: Accelerator,
        loss: torch.Tensor,
        **kwargs: Any,
    ) -> None:
        if self._worker:
            self._worker.computes_gradients(loss)
        backward(accelerator, loss, **kwargs)

    def _log(
        self,
        log: Callable[..., object],
        accelerator: Accelerator,
        values: dict[str, object],
        *args: Any,
        **kwargs: Any,
    ) -> object:
        if self._worker:
            self._worker.logs(values)
        return log(accelerator, values, *args, **kwargs)

    def _step(
        self,
        step: Callable[..., object],
        optimizer: AcceleratedOptimizer,
        *args: Any,
        **kwargs: Any,
    ) -> object:
        from .template import OtherScriptError

        if trains_outside_run():
            raise self._misfit or OtherScriptError("it does not train on its first prepared loader")
        result = step(optimizer, *args, **kwargs)
        if self._worker and self._worker.is_for(optimizer) and not self._worker.has_ended:
            self._worker.stepped()
        return result
