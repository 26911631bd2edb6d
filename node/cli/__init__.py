"""The command line: HTTP clients of a running node, and a few commands that work offline."""

import signal
import sys

# SIGHUP would kill a node during its imports. It stays pending until `signals.receive_signals`.
if sys.argv[1:2] == ["up"] and hasattr(signal, "SIGHUP"):
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
