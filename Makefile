# Every target installs what it needs in .venv. Only Python 3.15 or newer must be installed before.
PYTHON ?= python3
VENV   := .venv
BIN    := $(VENV)/bin
# Files that record an installation: of etcdpilot, also of what tests need, and also of the tools of `make check`.
PROGRAM := $(VENV)/.program
STAMP   := $(VENV)/.installed
CHECKS  := $(VENV)/.check

.DEFAULT_GOAL := help
.PHONY: help up down test test-unit test-all test-long test-latest durations lab docs dist release image check format lock proto bench bench-all bench-setup faults clean

help:                   ## list these targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | while IFS="$$(printf '\t')" read -r name text; do \
	  printf '  make %-12s %s\n' "$$name" "$$text"; \
	done

up: $(PROGRAM)          ## start a cluster of three members on this machine
	@$(BIN)/etcdpilot up

down: $(PROGRAM)        ## stop this cluster; its data stays
	@$(BIN)/etcdpilot down

# With `--dist loadfile`, one process runs all tests of a file, because they may share a cluster. `--no-loadscope-reorder` keeps
# the order of tests/support/durations.py.
PYTEST := $(BIN)/python -m pytest -q --dist loadfile --no-loadscope-reorder --record-times
WITHOUT_HOSTS := --ignore tests/hosts --ignore tests/kubernetes --ignore tests/checks
WITHOUT_ETCD  := tests/scenarios tests/simulation tests/unit
NOT_QUICK     := -m "not quick or lab"

# The third process works while a test waits for etcd. Each further one would have to import all tests, too.
test: $(STAMP)          ## run the fast unit tests, and samples with simulated and real etcd, in about 2 minutes; needs no root
	@ETCDPILOT_QUICK=1 $(PYTEST) -n 3 -m "quick and not lab" $(WITHOUT_HOSTS)

test-unit: $(STAMP)     ## test without etcd, also the conventions
	@ETCDPILOT_QUICK=1 $(PYTEST) -n 2 -m "not lab" tests/unit tests/scenarios

durations: test         ## renew tests/durations.tsv, by which `make test` chooses; also takes the times of the last `make test-all`
	@$(BIN)/python -m tests.support.durations

# Each part is also a target, so that several machines can share the work (.github/workflows/ci.yml).
.PHONY: test-with-etcd test-local test-hosts test-kubernetes test-kubeadm test-pods test-without-etcd lab-releases lab-hosts lab-stores

# The tests without etcd fill the gaps in which the others wait.
test-all: test lab $(CHECKS)  ## run what CI runs: all tests but the long ones, as root also on real hosts; up to an hour
	@$(MAKE) --no-print-directory -j 3 test-with-etcd test-without-etcd

# Kubernetes waits most, so it begins. The other parts keep two processors busy: beside it, they would only miss their deadlines.
test-with-etcd: test-kubernetes
	@$(MAKE) --no-print-directory test-hosts
	@$(MAKE) --no-print-directory test-local

# Tests with real members often wait, so four files at a time keep two processors busy.
test-local: $(STAMP)
	@$(BIN)/python lab/bin/require
	@$(PYTEST) -n 4 $(NOT_QUICK) $(WITHOUT_HOSTS) $(addprefix --ignore ,$(WITHOUT_ETCD))

# These run separately, because a thread that has entered the network of a host stays in it.
test-hosts: $(STAMP)
	@$(BIN)/python lab/bin/require hosts
	@$(PYTEST) -n 4 tests/hosts

test-kubernetes: test-pods test-kubeadm

# These share a cluster, which a failed test may leave broken.
test-kubeadm: $(STAMP)
	@$(BIN)/python lab/bin/require kubernetes
	@$(PYTEST) --exitfirst tests/kubernetes --ignore tests/kubernetes/pods

test-pods: $(STAMP)
	@$(BIN)/python lab/bin/require kubernetes
	@$(PYTEST) tests/kubernetes/pods

# These never wait, so they give way to the other tests, and get more time for that. One of them runs mypy.
test-without-etcd: $(CHECKS)
	@nice -n 7 $(PYTEST) -n 2 --timeout 2400 $(NOT_QUICK) $(WITHOUT_ETCD)

# ONLY="hosts tests/local/pki" selects parts, folders or files, and SHARE=2/20 the second twentieth of them. With MINUTES=30, no test
# begins after that time. CONTINUE=yes leaves out what has passed. SEED=2 takes other releases, layouts and kill points.
LONG_RUN = $(BIN)/python -m tests.support.long_run --seed $(SEED) --share $(SHARE) $(if $(MINUTES),--minutes $(MINUTES)) $(if $(CONTINUE),--continue)

test-long: $(CHECKS) lab lab-stores ## run all tests, with releases and layouts in rotation; takes hours, so see tests/README.md
	@$(LONG_RUN) $(ONLY)

# Gets several releases of etcd. As root on Debian or Ubuntu, also installs packages with apt-get and builds the image of the test
# hosts. ETCDPILOT_LAB=no skips all of this. With ETCDPILOT_LAB=must, it fails if a part is missing (lab/README.md).
lab: lab-releases lab-hosts $(VENV)/.compiled $(VENV)/.s3-test $(VENV)/.browser-test  ## prepare this machine for all tests: releases of etcd, an S3 server, and test hosts
	@$(BIN)/python lab/bin/require

lab-releases: $(STAMP)
	@test "$$ETCDPILOT_LAB" = no || $(BIN)/python lab/bin/binaries

# MinIO and Azurite, which only the long tests use.
lab-stores: $(STAMP)
	@test "$$ETCDPILOT_LAB" = no || $(BIN)/python lab/bin/binaries --only-stores

lab-hosts: $(STAMP)
	@case "$$ETCDPILOT_LAB" in \
	no) echo "ETCDPILOT_LAB=no: no test hosts, and no other etcd than what is here" ;; \
	*) echo "preparing real hosts for the tests (ETCDPILOT_LAB=no leaves that out)"; \
	   $(BIN)/python lab/bin/binaries --only-tools; \
	   $(BIN)/python lab/bin/prepare || echo "tests on real hosts are left out" ;; \
	esac

# Other users, test hosts and images cannot keep what they compile.
$(VENV)/.compiled: $(VENV)/.s3-test $(VENV)/.browser-test
	@$(BIN)/python -m compileall -qq -x /mypy $(VENV)/lib || true
	@touch $@

$(VENV)/.s3-test: $(STAMP) requirements/s3-test.txt
	@$(ADD) --require-hashes -r requirements/s3-test.txt && touch $@ \
		|| echo "There is no S3 server for this machine. Tests that need one are skipped."

$(VENV)/.browser-test: $(STAMP) requirements/browser-test.txt
	@$(ADD) --require-hashes -r requirements/browser-test.txt && touch $@ \
		|| echo "There is no Playwright for this machine. Tests in a browser are skipped."

# Each part is also a target, so that several machines can share the work (.github/workflows/long.yml). SEED selects the random
# moments and sequences. With SHARE=2/3, faults-changes and the tests run their second third.
FAULTS := faults-tests faults-tests-hosts faults-kubernetes faults-changes faults-locks faults-simulation faults-sequences faults-sequences-hosts
FAULTS += faults-table faults-years
FAULTS += faults-parsers faults-salvage faults-stores faults-defects faults-mutants faults-power faults-installations faults-release
SEED   ?= 1
SHARE  ?= 1/1
.PHONY: $(FAULTS)

faults: $(FAULTS)       ## run the long tests with all variants, and the generators of faults and random sequences; takes many hours

faults-tests: $(CHECKS) lab lab-stores
	@$(LONG_RUN) --full unit simulation local

faults-tests-hosts: $(STAMP) lab
	@$(BIN)/python lab/bin/require hosts
	@$(LONG_RUN) --full hosts

faults-kubernetes: $(STAMP) lab
	@$(BIN)/python lab/bin/require kubernetes
	@$(LONG_RUN) --full kubeadm pods

faults-changes: $(STAMP) lab
	@$(BIN)/python lab/bin/faults --seed $(SEED) --share $(SHARE)

faults-locks: $(STAMP) lab
	@$(BIN)/python lab/bin/locks --runs 1000

faults-salvage: $(STAMP) lab
	@$(BIN)/python lab/bin/salvage --seed $(SEED) --runs 300

faults-stores: $(STAMP) lab-releases
	@$(BIN)/python lab/bin/stores --seed $(SEED)0000 --runs 2000
	@$(BIN)/python lab/bin/stores --seed $(SEED)0000 --runs 30 --etcd

faults-installations: $(STAMP) lab
	@$(BIN)/python lab/bin/broken --seed $(SEED)000 --broken 300 --jobs 4
	@$(BIN)/python lab/bin/broken --seed $(SEED)500 --broken 150 --jobs 4 --kill 20 --into build/repaired.jsonl
	@$(BIN)/python lab/bin/broken --containers --seed $(SEED)000 --broken 100 --jobs 3 --repair --into build/containers.jsonl
	@$(BIN)/python lab/bin/broken --disturb --seed $(SEED)000-$(SEED)099 --jobs 4 --into build/disturbed.jsonl

faults-power: $(STAMP) lab
	@$(BIN)/python lab/bin/power-cuts --seed $(SEED)

faults-release: lab
	@$(MAKE) --no-print-directory release

faults-defects: $(STAMP) lab-releases
	@$(BIN)/python lab/bin/defects

faults-table: $(STAMP)
	@$(BIN)/python lab/bin/repair-table 3 99
	@$(BIN)/python lab/bin/repair-table 5 4

faults-mutants: $(VENV)/.mutants
	@$(BIN)/python lab/bin/mutants --seed $(SEED)

faults-simulation: $(STAMP)
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 20000
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 2000 --operator
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 2000 --half-done
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 1000 --lost-hosts
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 3000 --copies
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 500 --learner
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 1000 --regret
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 3000 --without-file
	@$(BIN)/python lab/bin/simulate --seed $(SEED) --runs 1000 --without-file --regret

faults-years: $(STAMP)
	@$(BIN)/python lab/bin/years --seed $(SEED)000 --runs 200
	@$(BIN)/python lab/bin/years --seed $(SEED)500 --runs 8 --years 1 --every 24
	@$(BIN)/python lab/bin/years --seed $(SEED)600 --runs 8 --years 0.03 --every 1

faults-parsers: $(STAMP)
	@$(BIN)/python lab/bin/fuzz --seed $(SEED) --runs 50000

faults-sequences: $(STAMP) lab
	@$(BIN)/python lab/bin/sequences --seed $(SEED) --runs 100
	@$(BIN)/python lab/bin/sequences --seed $(SEED) --runs 100 --copies
	@$(BIN)/python lab/bin/sequences --seed $(SEED) --runs 40 --regret

faults-sequences-hosts: $(STAMP) lab
	@$(BIN)/python lab/bin/sequences --seed $(SEED) --runs 20 --hosts
	@$(BIN)/python lab/bin/sequences --seed $(SEED) --runs 20 --hosts --copies
	@$(BIN)/python lab/bin/sequences --seed $(SEED) --runs 20 --hosts --regret
	@$(BIN)/python lab/bin/sequences --seed $(SEED) --runs 20 --hosts --regret --without-file

# ONLY="apply up" selects benchmarks, AGAIN=yes ignores their stored results, and OPTIONS are passed to each.
BENCH = $(BIN)/python -m bench $(ONLY) $(if $(AGAIN),--again) --options="$(if $(ROUNDS),--rounds $(ROUNDS)) $(OPTIONS)"
bench: bench-setup      ## measure the headline speeds into docs/reference/speeds.md; continues an interrupted run
	@$(BENCH)

bench-all: bench-setup  ## check every budget, into build/bench; takes hours. ROUNDS=1 is quicker
	@$(BENCH) --all

bench-setup: $(VENV)/.bench $(VENV)/peers/.installed
	@$(BIN)/python -m compileall -qq -x /mypy $(VENV)/lib || true

$(VENV)/peers/.installed: requirements/peers.txt | $(PROGRAM)
	@$(BIN)/python -m venv $(@D)
	@$(@D)/bin/python requirements/install.py --compile --require-hashes -r $<
	@touch $@

# The picture in the README is made by running the commands that it shows.
docs: $(VENV)/.docs     ## build the documentation site in build/site
	@$(BIN)/python -m docs.generate.picture docs/images/session.svg
	@$(BIN)/python -m sphinx --quiet --fail-on-warning --keep-going docs build/site
	@echo "open build/site/index.html"

dist: $(STAMP)          ## build the wheels, the source archive and the executable in dist/; needs micromamba
	@rm -rf dist
	@$(BIN)/hatchling build
	@$(BIN)/python release/split.py dist
	@$(BIN)/python release/executable.py dist
	@cd dist && sha256sum etcdpilot* >SHA256SUMS

release: dist           ## build them, and test them; after `make lab` also on real hosts
	@ETCDPILOT_RELEASE=1 $(BIN)/python -m pytest -q tests/packaging

VERSION = $(shell sed -n 's/^__version__ = "\(.*\)"/\1/p' src/etcdpilot/__init__.py)
COMMIT  = $(shell git describe --always --dirty --abbrev=9 --exclude='*' 2>/dev/null)
IMAGE  ?= etcdpilot:$(VERSION) etcdpilot:latest
ENGINE ?= $(shell command -v docker || echo podman)

image:                  ## build the image of the operator; IMAGE=NAME names it, ENGINE=podman chooses the program
	$(ENGINE) build --file Containerfile --build-arg VERSION=$(VERSION) --build-arg COMMIT=$(COMMIT) $(addprefix --tag ,$(IMAGE)) .

.PHONY: check-style check-types check-source

check: check-style check-types check-source  ## check style, types, imports and shell scripts

check-style: $(CHECKS)
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

check-types: $(CHECKS)
	$(BIN)/mypy

check-source: $(CHECKS)
	$(BIN)/lint-imports --no-cache
	$(BIN)/python -m pytest -q tests/checks

format: $(CHECKS)       ## correct the style of the code
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

# With --require-hashes, pip installs exactly the releases in a lock file, and compares their hashes.
INSTALL := -m pip install --quiet --disable-pip-version-check
ADD     := PYTHONDONTWRITEBYTECODE= $(BIN)/python requirements/install.py
# Python compiles the few modules that it imports, unless it is told not to keep the result.
BYTECODE := $(if $(PYTHONDONTWRITEBYTECODE),--compile,--no-compile)

NEW_ENOUGH := -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null

# With an older Python, pip would search for minutes, and then blame a dependency.
define REQUIRE_PYTHON
$(PYTHON) $(NEW_ENOUGH) || { \
  present=$$($(PYTHON) --version 2>&1) || present="not installed"; \
  echo "etcdpilot needs Python 3.15 or newer, but $(PYTHON) is $$present."; \
  for newer in python3.16 python3.15; do \
    $$newer $(NEW_ENOUGH) && { echo "Run: make $(MAKECMDGOALS) PYTHON=$$newer"; exit 1; }; \
  done; \
  echo "Install it, for example with 'uv python install 3.15' or 'micromamba create -n py python=3.15'."; \
  echo "Then run: make $(MAKECMDGOALS) PYTHON=python3.15"; \
  exit 1; \
} >&2
endef

# An environment contains absolute paths. In a checkout that was moved or copied, they lead to the former one.
MOVED := $(shell origin=$$(sed -n 's|^command = .* -m venv [^/]*||p' $(VENV)/pyvenv.cfg 2>/dev/null); \
  test -z "$$origin" || test "$$origin" -ef $(VENV) || echo yes)
.PHONY: $(if $(MOVED),$(PROGRAM))

# An environment is made again if it was moved, if its Python is too old, or if its creation has failed.
$(PROGRAM): pyproject.toml requirements/run.txt
	@test -z "$(MOVED)" && $(BIN)/python $(NEW_ENOUGH) && test -x $(BIN)/pip || { \
	  $(REQUIRE_PYTHON); \
	  $(PYTHON) -m venv $(if $(wildcard $(VENV)/pyvenv.cfg),--clear) $(VENV); \
	}
	@echo "setting up $(VENV) (once)"
	@$(ADD) $(BYTECODE) --require-hashes -r requirements/run.txt
	@$(ADD) --no-deps --no-build-isolation -e .
	@touch $@

$(STAMP): $(PROGRAM) requirements/dev.txt
	@$(ADD) $(BYTECODE) --require-hashes -r requirements/dev.txt
	@touch $@

$(CHECKS) $(VENV)/.bench $(VENV)/.docs $(VENV)/.mutants: $(VENV)/.%: $(STAMP) requirements/%.txt
	@$(ADD) --require-hashes -r requirements/$*.txt
	@touch $@

# The lock files are valid for every platform and for Python 3.15 or newer. They name no package index: pip uses the one that is
# configured on the machine.
LOCK_VENV := .lock-venv
COMPILE   := UV_CUSTOM_COMPILE_COMMAND="make lock" $(LOCK_VENV)/bin/uv pip compile --quiet --no-config \
	--universal --python-version 3.15 --generate-hashes --no-emit-index-url $(if $(UPGRADE),--upgrade)

lock:                   ## write the lock files; UPGRADE=yes takes the newest releases
	@$(REQUIRE_PYTHON)
	@$(PYTHON) -m venv $(LOCK_VENV)
	@$(LOCK_VENV)/bin/python $(INSTALL) uv
	@$(COMPILE) --all-extras --group build --group dev pyproject.toml -o requirements/dev.txt
	@$(COMPILE) --extra kubernetes --extra notify --extra s3 --extra web --group build pyproject.toml \
		--constraint requirements/dev.txt -o requirements/run.txt
	@$(COMPILE) --group check --constraint requirements/dev.txt -o requirements/check.txt
	@$(COMPILE) --group installer -o requirements/installer.txt
	@$(COMPILE) --group s3-test -o requirements/s3-test.txt
	@$(COMPILE) --group browser-test --constraint requirements/dev.txt -o requirements/browser-test.txt
	@$(COMPILE) --group docs --constraint requirements/dev.txt -o requirements/docs.txt
	@$(COMPILE) --group bench --constraint requirements/dev.txt -o requirements/bench.txt
	@$(COMPILE) --group peers -o requirements/peers.txt
	@$(COMPILE) --group mutants --constraint requirements/dev.txt --constraint requirements/check.txt -o requirements/mutants.txt
	@$(COMPILE) --group executable -o requirements/executable.txt
	@$(COMPILE) --group proto -o requirements/proto.txt
	@rm -rf $(LOCK_VENV)

LATEST_VENV := .latest-venv

test-latest:            ## run all tests with the newest releases of all dependencies
	@rm -rf $(LATEST_VENV)
	@$(REQUIRE_PYTHON)
	@$(PYTHON) -m venv $(LATEST_VENV)
	@$(LATEST_VENV)/bin/python $(INSTALL) --upgrade 'pip>=25.1'
	@PYTHONDONTWRITEBYTECODE= $(LATEST_VENV)/bin/python $(INSTALL) -e '.[kubernetes,local,s3,web]' --group build --group dev
	@PYTHONDONTWRITEBYTECODE= $(LATEST_VENV)/bin/python $(INSTALL) --group s3-test \
		|| echo "no S3 server for this machine: the tests that need one are left out"
	@PYTHONDONTWRITEBYTECODE= $(LATEST_VENV)/bin/python $(INSTALL) --group browser-test \
		|| echo "no Playwright for this machine: the tests in a browser are left out"
	@touch $(LATEST_VENV)/.program $(LATEST_VENV)/.installed $(LATEST_VENV)/.s3-test $(LATEST_VENV)/.browser-test
	@$(MAKE) test-all VENV=$(LATEST_VENV)

# The generator needs an old release of protobuf. So it gets a separate environment, which is deleted afterwards.
PROTO_VENV := .proto-venv

proto:                  ## generate etcd_pb2.py and etcd_pb2.pyi from etcd.proto
	@$(REQUIRE_PYTHON)
	@$(PYTHON) -m venv $(PROTO_VENV)
	@$(PROTO_VENV)/bin/python $(INSTALL) --require-hashes -r requirements/proto.txt
	@$(PROTO_VENV)/bin/python -m grpc_tools.protoc -I src --python_out=src --pyi_out=src etcdpilot/etcd/etcd.proto
	@rm -rf $(PROTO_VENV)

clean:                  ## delete the environments and caches
	rm -rf $(VENV) $(LATEST_VENV) .pytest_cache .hypothesis .mypy_cache .ruff_cache .import_linter_cache
