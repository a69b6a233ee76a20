"""What Dpwa needs from PyTorch and the frameworks: their private members, and the versions that it is tested with."""

from .checks import require_members
from .private_members import Moment
from .versions import tell_of_untested_versions

__all__ = ["Moment", "require_members", "tell_of_untested_versions"]
