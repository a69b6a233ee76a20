"""Put on the path of each worker by ``dpwa run``. It seeds the random number generators, and lets the package dpwa patch frameworks.

Every Python process that the worker starts runs this module, so it waits until the program itself imports these packages.
"""
import importlib.util
import os
import random
import sys
import time

FRAMEWORKS = ("transformers", "lightning", "pytorch_lightning")
LAUNCHERS = ("accelerate", "accelerate.commands.launch", "conda")

# PyTorch's CPU generator ignores the high bits. This seed equals the 0 of dpwa.init(), but shows that the program has not chosen it.
TORCH_SEED = 2 ** 32


def seed(module):
    """Gives a generator the same state in all workers, so that they build the same model. See dpwa/_process/common_seed.py."""
    # Only the program's first process, or each rank of torchrun. Their children, as in a pool, must not all draw the same numbers.
    if any(os.path.basename(word) in LAUNCHERS for word in getattr(sys, "orig_argv", sys.argv)[:3]):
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


class SeedingFinder:
    def __init__(self):
        self.awaited = {"numpy.random", "torch"}

    def find_spec(self, name, path=None, target=None):
        if name not in self.awaited:
            return None
        self.awaited.remove(name)
        try:
            spec = importlib.util.find_spec(name) if name not in sys.modules else None
        finally:
            self.awaited.add(name)
        if spec is None or spec.loader is None:
            return None
        execute = spec.loader.exec_module

        def execute_and_seed(module):
            execute(module)
            if module.__name__ == name:  # the modules of an archive share their loader
                seed(module)

        spec.loader.exec_module = execute_and_seed
        return spec


def wait_for_first_worker(name):
    """Holds an unchanged program at its first import of a framework, for as long as the launcher's file exists."""
    hold = os.environ.get("DPWA_HOLD", "")
    if name in (*FRAMEWORKS, "accelerate") and "dpwa" not in sys.modules and os.path.exists(hold):
        print("dpwa: Waiting until this machine's first worker has prepared its data. To skip that, pass --no-stagger.", file=sys.stderr)
        while os.path.exists(hold):
            time.sleep(0.1)


class Finder:
    is_missing = False

    def find_spec(self, name, path=None, target=None):
        wait_for_first_worker(name)
        if name.partition(".")[0] not in FRAMEWORKS or self.is_missing:
            return None
        try:
            import dpwa.integrations.auto as auto
        except ModuleNotFoundError as error:
            if not error.name.startswith("dpwa"):
                raise
            self.is_missing = True
            print("dpwa: The package dpwa is not installed for %s, so this program cannot join the run." % sys.executable, file=sys.stderr)
            return None
        return auto.find_spec(name, path)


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


seed(random)
sys.meta_path[:0] = [Finder(), SeedingFinder()]
import_hidden_module()
