"""Real Jupyter kernels."""

import os
import re

from tests.support.waiting import TIMEOUT
from tests.support.workspace import Workspace


class Kernels(Workspace):
    """Starts Jupyter kernels, each in a folder of its own."""

    def kernel(self, name):
        from jupyter_client.manager import start_new_kernel

        home = self.folder / name
        home.mkdir()
        manager, client = start_new_kernel(
            TIMEOUT, cwd=home, env={**os.environ, "XDG_DATA_HOME": str(home)}
        )
        self.exit_stack.callback(self.shut_down, manager)
        self.exit_stack.callback(client.stop_channels)
        client.execute("import os, time, torch, dpwa")
        return manager, client

    def shut_down(self, manager):
        """Waits until a kernel has exited by itself, and checks that it has waited for its ``dpwa
        run``, which writes to the folder.
        """
        import psutil  # ipykernel depends on it

        # Only direct children: the guard shell of dpwa run writes nothing, and exits a moment after
        # it.
        children = psutil.Process(manager.provisioner.pid).children()
        # By default, a kernel on a busy machine is killed before its exit handlers have run.
        manager.shutdown_wait_time = TIMEOUT
        manager.shutdown_kernel()
        assert [child for child in children if child.is_running()] == []

    def until(self, client, pattern):
        """Returns the first match in what a kernel prints or raises from now on."""
        text = ""
        while not (found := re.search(pattern, text)):
            content = client.get_iopub_msg(timeout=TIMEOUT)["content"]
            text += content.get("text", "") + content.get("ename", "")
            traceback = "\n".join(content.get("traceback", ()))
            assert "ename" not in content or re.search(pattern, text), f"{text}\n{traceback}"
        return found
