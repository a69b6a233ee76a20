"""Guards Dpwa against changes in PyTorch and the frameworks.

``private_members`` lists the undocumented members that Dpwa relies on, and ``checks`` verifies
before the first step that the installed versions have them. ``versions`` has the tested releases.
"""

from .checks import require_members
from .private_members import Moment
from .versions import tell_of_untested_versions

__all__ = ["Moment", "require_members", "tell_of_untested_versions"]
