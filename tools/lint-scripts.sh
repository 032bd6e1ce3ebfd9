#!/bin/sh
# lint-scripts.sh: checks the Python code, the console's JavaScript, the shell scripts that users run, and the workflow.
# Debian 12 has neither ruff nor actionlint, so micromamba fetches them from conda-forge.
set -eu
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dominion
PATH=$PATH:$(tools/conda-tool.sh ruff 0.16.9)
PATH=$PATH:$(tools/conda-tool.sh actionlint 1.7.12)

# check TOOL ARGUMENTS
check() {
	if command -v "$1" >/dev/null; then "$@"; else echo "lint: SKIPPED: $1 is not installed"; fi
}
check shellcheck packaging/*.sh internal/deploy/install/install.sh tools/progress.sh tools/fresh-root.sh \
	tools/check-go.sh tools/install-packages.sh tools/overlay-goroot.sh tools/testrun.sh \
	tools/conda-tool.sh tools/setup-partners.sh \
	tools/setup-web.sh tools/small-host.sh contrib/container/stage.sh contrib/uninstall/uninstall.sh \
	examples/nodescripts/init/all/* examples/nodescripts/install/* examples/nodescripts/optional/* \
	internal/provision/boot/testdata/*.sh contrib/checks/check_certificate "$0"
check actionlint .github/workflows/*.yml
web=$(tools/setup-web.sh)
[ -z "$web" ] || PATH=$web/.bin:$PATH
check tsc --allowJs --checkJs --noEmit --strict --target es2023 --types '' internal/front/console/static/*.js
check oxlint --deny-warnings -D correctness -D suspicious internal/front/console/static internal/testing/systemtest/testdata/*.mjs
check ruff check --no-cache --config clients/python/pyproject.toml packaging/*.py
check mypy --strict --cache-dir "$cache/mypy/packaging" packaging/*.py
for dir in clients/python contrib/ansible; do
	(
		cd $dir
		check ruff check --no-cache
		check ruff format --no-cache --diff
		check mypy --cache-dir "$cache/mypy/$dir"
	)
done
