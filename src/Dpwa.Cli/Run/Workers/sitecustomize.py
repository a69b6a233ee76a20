"""Put on the path of each worker by ``dpwa run``. When the program imports a framework, it lets the package dpwa patch it.

Every Python process that the worker starts runs this module, so it imports nothing until then.
"""
import os
import sys

FRAMEWORKS = ("transformers", "lightning", "pytorch_lightning")


class Finder:
    is_missing = False

    def find_spec(self, name, path=None, target=None):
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


sys.meta_path.insert(0, Finder())
import_hidden_module()
