"""Put on the path of each worker by ``dpwa run``. It seeds the random number generators, and lets the package dpwa patch frameworks.

Every Python process that the worker starts runs this module, so it waits until the program itself imports these packages.
"""
import builtins
import importlib.util
import os
import random
import sys
import time

FRAMEWORKS = ("transformers", "lightning", "pytorch_lightning", "accelerate")
TRAINERS = ("transformers.trainer", "lightning.pytorch.trainer.trainer", "pytorch_lightning.trainer.trainer")
PATCHED = (*TRAINERS, "accelerate", "transformers.training_args", "lightning.fabric.fabric", "lightning_fabric.fabric")
ADAPTERS = ("dpwa.adapters.pytorch", "dpwa.adapters.numpy")
LAUNCHERS = ("accelerate", "accelerate.commands.launch", "conda")

# PyTorch's CPU generator ignores the high bits. This seed equals the 0 of dpwa.init(), but shows that the program has not chosen it.
TORCH_SEED = 2 ** 32

WAITING = "dpwa: Waiting until this machine's first worker has prepared its data. To skip that, pass --no-stagger."

NOT_JOINED = """\
dpwa: This program takes optimizer steps without having joined the run, so each worker trains a model of its own.
Only the Trainers of Hugging Face and Lightning join by themselves. Add these lines to a loop of your own, or one of Accelerate or Fabric:

    import dpwa
    dpwa.init()                                                                                    # before you create the model
    loader = dpwa.join(model, optimizer, loader, epochs=EPOCHS, scheduler=scheduler, ddp_ranks=1)  # before the loop
    loader.finish()                                                                                # after it

Without a DataLoader, use dpwa.Training. For accumulation, a step counter and resume, see docs/guides/frameworks.md#accelerate.
If these steps only prepare the training, set DPWA_REQUIRE_JOIN=0."""


def is_launcher():
    return any(os.path.basename(word) in LAUNCHERS for word in getattr(sys, "orig_argv", sys.argv)[:3])


def seed(module):
    """Gives a generator the same state in all workers, so that they build the same model. See dpwa/_process/common_seed.py."""
    # Only the program's first process, or each rank of torchrun. Their children, as in a pool, must not all draw the same numbers.
    if is_launcher():
        return
    owner = "DPWA_SEEDED_RANK" if "TORCHELASTIC_RUN_ID" in os.environ else "DPWA_SEEDED_PROCESS"
    if os.environ.get("DPWA_COMMON_SEED") == "0" or os.environ.setdefault(owner, str(os.getpid())) != str(os.getpid()):
        return
    if module.__name__ == "torch":
        module.manual_seed(TORCH_SEED)
        module._dpwa_common_seed = TORCH_SEED
        return
    original = module.seed
    original(0)

    def seed_by_program(*arguments, **keywords):
        seed_by_program.is_common = False
        return original(*arguments, **keywords)

    seed_by_program.is_common = True
    seed_by_program.__module__, seed_by_program.__qualname__ = module.__name__, "seed"  # for pickle
    module.seed = seed_by_program


def patch(module):
    __import__(module.__name__)  # importlib.import_module(), as in Hydra, has bypassed hold_after_import
    if importlib.util.find_spec("dpwa"):
        importlib.import_module("dpwa.integrations.auto").patch(module)
    elif module.__name__ in TRAINERS:
        print("dpwa: The package dpwa is not installed for %s, so this program cannot join the run." % sys.executable, file=sys.stderr)


def watch_steps(module):
    """Reports the first optimizer step of a program that has no worker. It ends one that has not even imported the means to join."""
    def report(*_):
        if os.environ.get("DPWA_REQUIRE_JOIN") != "0":
            os.environ["DPWA_REQUIRE_JOIN"] = "0"
            if not (sys.modules.keys() & TRAINERS or hasattr(sys.modules["__main__"], "dpwa")):
                sys.exit(NOT_JOINED)
            print(NOT_JOINED, file=sys.stderr)

    if hasattr(module, "register_optimizer_step_pre_hook") and not sys.modules.keys() & ADAPTERS:
        hook = module.register_optimizer_step_pre_hook(report)
        AFTER_IMPORT.update(dict.fromkeys(ADAPTERS, lambda _: hook.remove()))


def hold_after_import(path):
    """Holds an unchanged program after its first import statement for a framework, for as long as the launcher's file exists.

    The workers thus import in parallel. A finder cannot do this, because Transformers loads the imported names only later.
    """
    original, is_armed = builtins.__import__, True

    def import_and_wait(name, globals=None, locals=None, fromlist=(), level=0):
        nonlocal is_armed
        package = name.partition(".")[0]
        if not is_armed or level or package not in (*FRAMEWORKS, "dpwa"):
            return original(name, globals, locals, fromlist, level)
        is_armed, is_unchanged = False, package != "dpwa" and "dpwa" not in sys.modules
        if builtins.__import__ is import_and_wait:
            builtins.__import__ = original
        try:
            return original(name, globals, locals, fromlist, level)
        finally:
            if is_unchanged and os.path.exists(path):
                print(WAITING, file=sys.stderr)
                while os.path.exists(path):
                    time.sleep(0.1)

    if os.path.exists(path) and not is_launcher():
        builtins.__import__ = import_and_wait


class Finder:
    """Calls the functions of ``AFTER_IMPORT``."""

    def find_spec(self, name, path=None, target=None):
        action = name not in sys.modules and AFTER_IMPORT.pop(name, None)
        if not action:
            return None
        try:
            spec = importlib.util.find_spec(name)
        finally:
            AFTER_IMPORT[name] = action
        if spec is None or spec.loader is None:
            return None
        execute = spec.loader.exec_module

        def execute_and_act(module):
            execute(module)
            if module.__name__ == name:  # the modules of an archive share their loader
                action(module)

        spec.loader.exec_module = execute_and_act
        return spec


def import_hidden_module():
    """Runs the ``sitecustomize`` of the user or of the system, which this one hides, and leaves it in this one's place."""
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


AFTER_IMPORT = {"numpy.random": seed, "torch": seed, "torch.optim.optimizer": watch_steps, **dict.fromkeys(PATCHED, patch)}

seed(random)
hold_after_import(os.environ.get("DPWA_HOLD", ""))
sys.meta_path.insert(0, Finder())
import_hidden_module()
