"""The command line: commands that speak HTTP to a running node, and a few that work without one."""

import signal
import sys

# SIGHUP would end a node during its imports. It stays pending until `signals.receive_signals`.
if sys.argv[1:2] == ["up"] and hasattr(signal, "SIGHUP"):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
