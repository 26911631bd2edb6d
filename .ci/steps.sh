# shellcheck shell=bash
# What `run` and `long` share. A step is a function `step_NAME`, and must return its own failure:
# bash ignores `set -e` in a function whose status is tested.

failed=()
limits=()

# Says, at the end of the run, what this machine did not let a step check.
limit() {
  [[ " ${limits[*]} " == *" $1 "* ]] || limits+=("$1")
}

# Installs Debian packages, if this user can.
install_packages() {
  (($# > 0)) || return 0
  if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
    echo "missing on this machine: $*" >&2
    return 1
  fi
  apt-get update -qq &&
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"
}

# Installs the package of each PROGRAM:PACKAGE whose program is missing.
install_programs() {
  local each packages=()
  for each in "$@"; do
    command -v "${each%:*}" >/dev/null || packages+=("${each##*:}")
  done
  install_packages "${packages[@]}"
}

# What the README lists as prerequisites.
install_prerequisites() {
  local packages=() headers
  command -v python3 >/dev/null || install_packages python3
  headers=$(python3 -c 'import sysconfig; print(sysconfig.get_paths()["include"])')
  command -v g++ >/dev/null || packages+=(g++)
  [[ -e $headers/Python.h ]] || packages+=(python3-dev)
  python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
  install_packages "${packages[@]}"
}

# Unprivileged containers cannot create namespaces.
can_isolate() {
  ((EUID == 0)) && .ci/on-new-machine
}

# Runs `ops/dev` with only the README's prerequisites and no network. The environment must exist.
as_in_readme() {
  if can_isolate; then
    .ci/on-new-machine root "$@"
  else
    limit "optional programs and the network stayed within reach"
    ops/dev "$@"
  fi
}

# Runs the slow tests with these markers, even if the installation of their programs fails.
run_slow_tests() {
  local status=0
  install_programs "${CHROMIUM:-chromium}:chromium" npm:npm systemd-analyze:systemd || status=1
  ops/dev promtool --version || status=1
  ops/dev test --all -m "$1" --require-programs && return "$status"
}

# Runs a step, and prints its start and its result.
run_step() {
  local started=$SECONDS
  printf '\n==== %s  %s\n' "$(date -u +%Y-%m-%dT%H:%M:%SZ)" "$1"
  if "step_$1"; then
    printf '==== %s passed after %d s\n' "$1" "$((SECONDS - started))"
  else
    printf '==== %s FAILED after %d s\n' "$1" "$((SECONDS - started))"
    return 1
  fi
}

# Runs two steps that each keep only one core busy. The output of the second comes after the first.
run_side_by_side() {
  local log second
  ops/dev test --all --version >/dev/null || failed+=(installation) # neither may change .venv
  log=$(mktemp)
  run_step "$2" >"$log" 2>&1 &
  second=$!
  run_step "$1" || failed+=("$1")
  wait "$second" || failed+=("$2")
  cat "$log" && rm "$log"
}

# Runs the named steps, or all of STEPS, also after a failure, and exits. `A+B` runs side by side.
run_steps() {
  local name
  (($# > 0)) || set -- "${STEPS[@]}"
  for name in "$@"; do
    if [[ " ${STEPS[*]} ${STEPS[*]//+/ } " != *" $name "* ]]; then
      echo "usage: $0 [STEP ...]; the steps are: ${STEPS[*]}" >&2
      exit 2
    fi
  done
  install_prerequisites
  for name in "$@"; do
    if [[ $name == *+* ]]; then
      run_side_by_side "${name%+*}" "${name#*+}"
    else
      run_step "$name" || failed+=("$name")
    fi
  done
  echo
  ((${#limits[@]} == 0)) || printf 'on this machine, %s\n' "${limits[@]}"
  if ((${#failed[@]} > 0)); then
    echo "failed: ${failed[*]}"
    exit 1
  fi
  echo "all passed after $SECONDS s"
}
