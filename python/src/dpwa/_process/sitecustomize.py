"""Prepares a Python program that ``dpwa run`` starts, before its first line runs.

The command embeds this file, and puts a copy on ``PYTHONPATH`` (see PythonHooks.cs). Python imports
a module of this name at startup. It has five jobs:

- ``keep_gpus`` keeps a worker on the GPUs that ``dpwa run`` has reserved for it.
- ``seed_*`` give all workers the same random state, so that they build the same model.
- ``patch`` lets the package dpwa turn a framework's Trainer into a worker.
- ``watch_steps`` stops a program that trains without having joined the run.
- ``hold_after_import`` makes a worker wait while the machine's first one prepares the data.

Every Python process that the worker starts runs this module too, perhaps without dpwa installed.
It therefore imports only the standard library, and acts when the program itself imports a package.
The rest of the package may import this module, which then does nothing by itself.
"""

from __future__ import annotations

import builtins
import importlib.util
import linecache
import os
import random
import re
import sys
import time
import weakref
from typing import TYPE_CHECKING, Any, Callable

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from importlib.machinery import ModuleSpec
    from types import ModuleType

    from torch import Tensor

FRAMEWORKS = ("transformers", "lightning", "pytorch_lightning", "accelerate", "ultralytics")
TRAINERS = (
    "transformers.trainer",
    "lightning.pytorch.trainer.trainer",
    "pytorch_lightning.trainer.trainer",
    "ultralytics.engine.trainer",
)
PATCHED = (
    *TRAINERS,
    "accelerate",
    "transformers.training_args",
    "lightning.fabric.fabric",
    "lightning_fabric.fabric",
    "ultralytics.engine.model",
    "ultralytics.utils.torch_utils",
)
ADAPTERS = ("dpwa.adapters.pytorch", "dpwa.adapters.numpy")
LAUNCHERS = ("accelerate", "accelerate.commands.launch", "conda")

# The environment variables that turn the common seed and the check for joining off, with a 0.
COMMON_SEED = "DPWA_COMMON_SEED"
REQUIRE_JOIN = "DPWA_REQUIRE_JOIN"

VISIBLE_GPUS = "CUDA_VISIBLE_DEVICES"
RESERVED_GPUS = "DPWA_RESERVED_GPUS"  # see ReservedGpus.cs

# PyTorch's CPU generator ignores the high bits of a seed. This one thus gives the same numbers as
# the 0 of dpwa.init(), but Dpwa can tell later that the program has not chosen it.
TORCH_SEED = 2**32

WAITING = (
    "dpwa: debug: Waiting until this machine's first worker has prepared its data. To skip that, "
    "pass --no-stagger."
)

KEEPS_GPUS = (
    "dpwa: warning: This worker stays on GPU %s, although its script or Accelerate's gpu_ids sets "
    "CUDA_VISIBLE_DEVICES=%s. To choose the GPUs, set that variable before dpwa run."
)

NOT_INSTALLED = (
    "dpwa: error: The package dpwa is not installed for %s, so this program cannot join the run."
)

NOT_JOINED = """\
This program takes optimizer steps without having joined the run, so each worker trains a \
model of its own.
Only YOLO, the Trainers of Hugging Face and Lightning, and Accelerate scripts of the usual form \
join by themselves. Add these lines to any other loop:

    import dpwa
    dpwa.init()                                                                                    \
# before you create the model
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler, ddp_ranks=1)  \
# before the loop
    loader.finish()                                                                                \
# after it

If the loop ends after a number of steps, pass that as steps= in place of epochs=. Without a \
DataLoader, use dpwa.Training. For accumulation and resume, see docs/guides/pytorch-loop.md.
For another trainer, such as Keras or fastai, see "Integrate a trainer" in docs/guides/trainers.md.
If these steps only prepare the training, set DPWA_REQUIRE_JOIN=0."""


has_reported = False  # only the first step outside the run is reported
after_import: dict[str, Callable[[ModuleType], None]] = {}  # by the name of the module


def is_launcher() -> bool:
    """Returns whether this process only starts the program, as ``accelerate launch`` does."""
    command = getattr(sys, "orig_argv", sys.argv)  # orig_argv exists from Python 3.10 on
    return any(os.path.basename(word) in LAUNCHERS for word in command[:3])


def has_imported_any(names: Iterable[str]) -> bool:
    return any(name in sys.modules for name in names)


def keep_gpus(reserved: str) -> None:
    """Undoes a choice of GPUs by ``accelerate launch``, a shell script or the program itself.

    Each worker would make the same choice, so all would share those GPUs.

    Trick: CUDA reads the variable at an unknown moment after the program has set it. ``os.environ``
    therefore gets a class that corrects the value when it is assigned.
    """
    if not reserved:
        return

    class Environment(type(os.environ)):  # type: ignore[misc]
        def __setitem__(self, name: str, value: str) -> None:
            if name == VISIBLE_GPUS:
                value = within_reserved(value, reserved)
            super().__setitem__(name, value)

    os.environ.__class__ = Environment
    os.environ[VISIBLE_GPUS] = os.environ.get(VISIBLE_GPUS, reserved)


def within_reserved(visible: str, reserved: str) -> str:
    """Returns a list of GPUs, or as many of the reserved ones if it has others."""
    wanted = [gpu.strip() for gpu in visible.split(",")]
    own = reserved.split(",")
    if visible in ("", "-1") or set(wanted) <= set(own):
        return visible
    kept = ",".join(own[: len(wanted)])
    print(KEEPS_GPUS % (kept, visible), file=sys.stderr)
    return kept


def claim_common_seed() -> bool:
    """Returns whether this process gets the common seed, and keeps it from its children if so.

    It is for the program's first process, or for each rank of torchrun. Their children, as in a
    pool, must not all draw the same numbers. They inherit a variable with their parent's ID.
    """
    if is_launcher() or os.environ.get(COMMON_SEED) == "0":
        return False
    variable = "DPWA_SEEDED_RANK" if "TORCHELASTIC_RUN_ID" in os.environ else "DPWA_SEEDED_PROCESS"
    this_process = str(os.getpid())
    seeded_process = os.environ.setdefault(variable, this_process)
    return seeded_process == this_process


def seed_torch(torch: ModuleType) -> None:
    """Seeds PyTorch, and leaves a mark for ``common_seed``, which ends that seed."""
    is_claimed = claim_common_seed()
    if is_claimed:
        torch.manual_seed(TORCH_SEED)
        vars(torch)["_dpwa_common_seed"] = TORCH_SEED


def seed_random(module: ModuleType) -> None:
    """Seeds ``random`` or ``numpy.random``.

    Trick: ``common_seed`` must know whether the program has since set its own seed. These
    modules cannot tell, so their function ``seed`` is replaced with one that records it.
    """
    is_claimed = claim_common_seed()
    if not is_claimed:
        return
    original = module.seed
    original(0)

    def seed_by_program(*arguments: Any, **keywords: Any) -> object:
        vars(seed_by_program)["is_common"] = False
        return original(*arguments, **keywords)

    vars(seed_by_program)["is_common"] = True
    # Pickle finds a function by these two names.
    seed_by_program.__module__ = module.__name__
    seed_by_program.__qualname__ = "seed"
    vars(module)["seed"] = seed_by_program


def patch(module: ModuleType) -> None:
    """Hands a framework's module to the package dpwa."""
    # A program may import with importlib.import_module(), as Hydra does. That bypasses
    # hold_after_import, so this repeats the import in the way that a statement does it.
    __import__(module.__name__)
    if importlib.util.find_spec("dpwa"):
        importlib.import_module("dpwa._integrations.auto").patch(module)
    elif module.__name__ in TRAINERS:
        print(NOT_INSTALLED % sys.executable, file=sys.stderr)


def watch_steps(module: ModuleType) -> None:
    """Watches for training, until the program imports one of Dpwa's adapters.

    PyTorch's optimizers announce a step, even one without autograd. Any other shows in the weights.
    """
    if not hasattr(module, "register_optimizer_step_pre_hook"):
        return  # PyTorch 1 has no such hooks
    if has_imported_any(ADAPTERS):
        return
    hooks = [module.register_optimizer_step_pre_hook(report_step_outside_run), WeightWatch()]

    def remove_hooks(_: ModuleType) -> None:
        for hook in hooks:
            hook.remove()

    after_import.update(dict.fromkeys(ADAPTERS, remove_hooks))


class WeightWatch:
    """Reports a weight that keeps changing between backward passes, whoever changes it.

    A program that only computes gradients leaves its weights as they are. The values are compared,
    because an update of ``weight.data`` does not raise the tensor's version counter.

    Trick: PyTorch has no hook for all backward passes. This wraps the private function in which
    ``backward()`` and ``torch.autograd.grad()`` both end.
    """

    FUNCTION = "_engine_run_backward"
    PASSES_PER_CHECK = 4  # a check walks the whole graph, and waits for the GPU
    CHANGES_OF_TRAINING = 4  # fewer may come from loading or initializing weights
    SAMPLED_VALUES = 256

    def __init__(self) -> None:
        self.passes = 0
        #: by a weight's ID: a weak reference to it, its sample, and its changes
        self.seen: dict[int, tuple[weakref.ref[Tensor], list[float], int]] = {}
        self.autograd = importlib.import_module("torch.autograd")
        self.run_backward: Any = getattr(self.autograd, self.FUNCTION, None)
        if self.run_backward:
            setattr(self.autograd, self.FUNCTION, self.on_backward)

    def remove(self) -> None:
        self.seen.clear()
        if getattr(self.autograd, self.FUNCTION, None) == self.on_backward:
            setattr(self.autograd, self.FUNCTION, self.run_backward)

    def on_backward(self, outputs: Iterable[object], *arguments: Any, **keywords: Any) -> object:
        check = self.check
        if "torch._dynamo" in sys.modules:  # torch.compile must not trace it
            check = sys.modules["torch"].compiler.disable(check)
        check(outputs)
        return self.run_backward(outputs, *arguments, **keywords)

    def check(self, outputs: Iterable[object]) -> None:
        self.passes += 1
        if self.passes % self.PASSES_PER_CHECK or not is_join_required():
            return
        cuda = sys.modules["torch"].cuda
        if cuda.is_initialized() and cuda.is_current_stream_capturing():
            return  # reading a value would break the CUDA graph
        try:
            changes = [self.count_changes(weight) for weight in weights_behind(outputs)]
        except RuntimeError:
            return  # the tensors have no values, as on the meta device or inside torch.func
        self.seen = {key: entry for key, entry in self.seen.items() if entry[0]() is not None}
        if max(changes, default=0) >= self.CHANGES_OF_TRAINING:
            report_step_outside_run()

    def count_changes(self, weight: Tensor) -> int:
        stride = weight.numel() // self.SAMPLED_VALUES + 1
        sample = weight.detach().reshape(-1)[::stride].tolist()
        reference, last_sample, changes = self.seen.get(id(weight), (None, None, 0))
        if reference is None or reference() is not weight:
            changes = 0  # a new tensor may have the ID of a deleted one
        elif sample != last_sample:
            changes += 1
        self.seen[id(weight)] = (weakref.ref(weight), sample, changes)
        return changes


def weights_behind(outputs: Iterable[object]) -> list[Tensor]:
    """Returns the parameters in the graph of some tensors, or its other leaves if it has none.

    Beside parameters, a plain tensor is an input, which an adversarial attack may change.
    """
    torch = sys.modules["torch"]
    pending = [getattr(output, "grad_fn", None) for output in outputs]
    visited = set()
    leaves = []
    while pending:
        node = pending.pop()
        if node is None or node in visited:
            continue
        visited.add(node)
        pending.extend(child for child, _ in node.next_functions)
        if node.name() == "torch::autograd::AccumulateGrad":
            leaves.append(node.variable)
    # Reading a subclass may have side effects, such as a collective of a sharded tensor.
    parameters = [leaf for leaf in leaves if type(leaf) is torch.nn.Parameter]
    return parameters or [leaf for leaf in leaves if type(leaf) is torch.Tensor]


def is_join_required() -> bool:
    return not has_reported and os.environ.get(REQUIRE_JOIN) != "0"


def may_join_later() -> bool:
    """Returns whether the program has imported a Trainer, or imports dpwa anywhere in its file."""
    if has_imported_any(TRAINERS):
        return True
    if "dpwa" in sys.modules and not has_imported_any(PATCHED):  # patch() imports it, too
        return True
    main = sys.modules["__main__"]
    lines = linecache.getlines(getattr(main, "__file__", ""))
    imports_dpwa = any(re.match(r"\s*(import|from) dpwa\b", line) for line in lines)
    return imports_dpwa or hasattr(main, "dpwa")


def report_step_outside_run(*_: object) -> None:
    """Warns a program that may still join the run, and ends any other."""
    global has_reported
    if not is_join_required():
        return
    has_reported = True
    if may_join_later():
        print(NOT_JOINED, file=sys.stderr)
    elif "DPWA_TRIAL" in os.environ:
        print(NOT_JOINED, file=sys.stderr, flush=True)
        os._exit(1)  # a finally block might save the untrained model
    else:
        sys.exit(NOT_JOINED)


def hold_after_import(path: str) -> None:
    """Holds an unchanged program after its first import of a framework, while ``path`` exists.

    The workers thus do their slow imports in parallel, but only the first goes on to the data.

    Trick: this replaces ``__import__`` until then, to see the end of the whole import statement. A
    finder would act too early, because Transformers loads the imported names only later.
    """
    if not os.path.exists(path) or is_launcher():
        return
    original = builtins.__import__
    is_armed = True

    def import_and_wait(
        name: str,
        globals: Mapping[str, object] | None = None,
        locals: Mapping[str, object] | None = None,
        fromlist: Sequence[str] | None = (),
        level: int = 0,
    ) -> ModuleType:
        nonlocal is_armed
        package = name.partition(".")[0]
        is_awaited = level == 0 and package in (*FRAMEWORKS, "dpwa")
        if not (is_armed and is_awaited):
            return original(name, globals, locals, fromlist, level)

        # If another library has wrapped this function meanwhile, it has to stay, and does nothing.
        is_armed = False
        if builtins.__import__ is import_and_wait:
            builtins.__import__ = original
        is_unchanged = package != "dpwa" and "dpwa" not in sys.modules
        try:
            return original(name, globals, locals, fromlist, level)
        finally:
            if is_unchanged:
                wait_until_deleted(path)

    builtins.__import__ = import_and_wait


def wait_until_deleted(path: str) -> None:
    if not os.path.exists(path):
        return
    print(WAITING, file=sys.stderr)
    while os.path.exists(path):
        time.sleep(0.1)


class AfterImport:
    """A finder for ``sys.meta_path`` that calls an action directly after the import of its module.

    Trick: Python has no hook for the end of an import. This finder lets the other finders find the
    module, and then wraps the method with which their loader executes it.
    """

    def __init__(self, actions: dict[str, Callable[[ModuleType], None]]) -> None:
        self._actions = actions

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name in sys.modules:
            return None
        # The search below asks this finder again, so the entry is removed for that time.
        action = self._actions.pop(name, None)
        if action is None:
            return None
        try:
            spec = importlib.util.find_spec(name)
        finally:
            self._actions[name] = action
        if spec is None or spec.loader is None:
            return None
        execute = spec.loader.exec_module

        def execute_and_act(module: ModuleType) -> None:
            execute(module)
            # The modules of a zip archive share their loader, so others may get here too.
            if module.__name__ == name:
                action(module)

        spec.loader.exec_module = execute_and_act  # type: ignore[method-assign]
        return spec


def import_hidden_module() -> None:
    """Runs the ``sitecustomize`` of the user or of the system, if there is one.

    Python imports only the first module of this name on its path, which is this one. The other
    takes its place in ``sys.modules``, so that the program finds what it expects.
    """
    here = os.path.dirname(os.path.abspath(__file__))
    sys.path[:] = [entry for entry in sys.path if os.path.abspath(entry) != here]
    own = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, own)


if __name__ == "sitecustomize":
    after_import["numpy.random"] = seed_random
    after_import["torch"] = seed_torch
    after_import["torch.optim.optimizer"] = watch_steps
    after_import.update(dict.fromkeys(PATCHED, patch))

    keep_gpus(os.environ.get(RESERVED_GPUS, ""))
    seed_random(random)
    hold_after_import(os.environ.get("DPWA_HOLD", ""))
    sys.meta_path.insert(0, AfterImport(after_import))
    import_hidden_module()
