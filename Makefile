# What a person runs here. `make` alone lists the targets for every day, `make help-all` the others.

# Always the whole workspace: for a part of it cargo may resolve other features, and then compiles
# everything again.
CARGO_FLAGS := --locked --workspace
FAST := $(CARGO_FLAGS) --profile fast
BUILD := cargo build $(CARGO_FLAGS) --target-dir target --bin quorate --bin quorate-agent
LAB_COMMAND := tests/lab/lab
PROMETHEUS := $(abspath tests/lab/prometheus)
BIN := target/debug
MEASURED := target/measured
SIZES := 50,500,5000
# The lab's nodes install the agent as people do, by apt.
LAB_ENV = QUORATE_BIN=$(abspath $(BIN)) QUORATE_AGENT=$(abspath $(BIN)/quorate-agent.deb)
SELECTED = --only "$(strip $(ONLY) $(PARTS))"
RUN = tests/lab/run play $(SELECTED) $(if $(KEEP),--keep) $(if $(AGAIN),--again) $(if $(SEED),--seed $(SEED)) \
	$(if $(ROUNDS),--rounds $(ROUNDS))
# Without exec, a signal from make would end only the shell.
PLAY = exec env $(LAB_ENV) $(RUN)
# Runs the script of tests/web that WEB_SCRIPT names, against a simulated cluster.
IN_CHROMIUM := cargo test $(CARGO_FLAGS) --test all web::browser -- --ignored --nocapture
# Removes the nodes also if the command fails. KEEP=1 leaves them.
DOWN_AFTER = $(if $(KEEP),,trap '$(LAB_COMMAND) down' EXIT;)

.PHONY: help help-all stories runner build test check test-all fmt lint doc docs deny units ansible unit schema cases lab lab-test crash-matrix topologies doctor-matrix soak conformance cilium-test drill-matrix monitoring-test rules demo demo-down web-test web-shots bench-loop bench-page bench-bringup bench-balancers bench-failover bench-etcd bench-overhead bench-upgrade upgrade-chain restore-matrix bench-backup bench-commands bench-agent bench-storm bench-storm-lab bench-enrol bench-fleet bench-waves bench-growth bench-doctor bench-rollout fleet measured bench-large bench-ansible sim fuzz mac packages packages-check release release-test agent-deb vm-test

TARGETS = sed -n 's/^\#\# /\n/p; s/^\([a-z-]*\):.*\#\# /  \1\t/p' | tail -n +2 | expand -t 20

help:
	@sed '/^## Parts of these/,$$d' $(MAKEFILE_LIST) | $(TARGETS)

## Every day

build: ## quorate and quorate-agent, quick to build, in target/debug
	$(BUILD)

# It takes minutes without optimisation, so `make test` leaves it to CI and to `make sim`.
YEARS = cluster_lasts_three_unattended_years

# A shell that works with a cluster, such as that of the demo, has these. No test may see them.
OF_A_CLUSTER = KUBECONFIG $(addprefix QUORATE_,CONTEXT CREDENTIALS LOG OUTPUT SSH_CONFIG STATE)

# Many tests wait for programs or timeouts, so one for each core would leave the cores idle.
test: export RUST_TEST_THREADS ?= $(shell expr 2 '*' "$$(getconf _NPROCESSORS_ONLN)")
test: ## unit tests, the simulation, and the programs over mutual TLS; TEST=name for some (Rust and a C compiler)
	@tests/check-tools
	unset $(OF_A_CLUSTER); $(if $(TEST),tests/unit '$(TEST)',cargo test $(CARGO_FLAGS) $(if $(CI),,-- --skip $(YEARS)))

check: fmt lint doc docs units rules ansible runner ## formatting, clippy, shellcheck, Biome, Ruff, mypy, rustdoc, systemd units and alerting rules

web-test: ## the page in Chromium, which it installs; LAB=1 against real nodes (Debian)
	$(if $(LAB),$(MAKE) lab STORY=web,WEB_SCRIPT=check $(IN_CHROMIUM))

demo: ## six bare nodes become a cluster on this machine; SMALL=1 for three (sudo, Debian or Ubuntu)
	@tests/lab/start-demo

demo-down: ## removes the demo's nodes and their state, and restores this machine's settings
	@tests/lab/start-demo down

stories: ## the tests on real nodes, with their last results; SINCE=COMMIT those that have not passed since
	@tests/lab/run list $(SELECTED) $(if $(SINCE),--since $(SINCE)) $(STORY)

lab: agent-deb ## tests on real nodes: STORY=restraint; ONLY=copy,unit for some parts; KEEP=1 leaves the nodes (root, Debian)
	$(PLAY) $(STORY)

lab-test: agent-deb ## kubeadm and kubectl judge our files, and real nodes play an hour of tests; ALL=1 every one (root, Debian)
	tests/lab/validate
	$(LAB_COMMAND) prepare
	tests/kubectl/ask "$$($(LAB_COMMAND) bin kubectl)"
	$(if $(ALL),$(PLAY) --all,$(LAB_ENV) tests/lab/run ci $(if $(KEEP),--keep))

packages: ## quorate and quorate-agent as .deb and .rpm, in target/packages (Rust, Go and Python)
	packaging/build

docs: ## the manual as a site with search, in target/manual (mdBook)
	tests/manual/links
	@if command -v mdbook >/dev/null; then packaging/manual site; else echo "mdbook is not installed: the site is not built"; fi

help-all: ## all targets: linters, long tests, releases and benchmarks
	@cat $(MAKEFILE_LIST) | $(TARGETS)

## Parts of these

agent-deb: build
	packaging/build dev

unit: test

fmt:
	cargo fmt --check

lint:
	cargo clippy $(CARGO_FLAGS) --all-targets -- -D warnings
	@if command -v shellcheck >/dev/null; then tests/lab/lint; else echo "shellcheck is not installed: the scripts are not checked"; fi
	@if command -v npm >/dev/null; then tests/web/run lint; else echo "npm is not installed: JavaScript and CSS are not checked"; fi
	tests/ansible/run lint

doc: ## the documentation of the code with warnings as errors
	RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" cargo doc $(CARGO_FLAGS) --no-deps --document-private-items

units: build ## what systemd says of the packages' units, and how much they leave open
	@if command -v systemd-analyze >/dev/null; then packaging/check-units $(BIN)/quorate-agent $(BIN)/quorate; else echo "systemd-analyze is not installed: the units are not checked"; fi

rules: ## the alerting rules and their tests, with Debian's promtool and amtool
	cd packaging/monitoring && $(PROMETHEUS) promtool check config prometheus.yml && \
		$(PROMETHEUS) promtool test rules quorate-rules.test.yml && $(PROMETHEUS) amtool check-config alertmanager.yml

ansible: ## the recorded answers of ansible-inventory are still its answers; SEEDS=n compares the import with n inventories
	@mkdir -p target/
	tests/ansible/run inventories.py $(or $(SEEDS),40) </dev/null >target/ansible.jsonl
	head -n 40 target/ansible.jsonl | cmp - tests/ansible/answers.jsonl
	$(if $(SEEDS),ANSIBLE_ANSWERS=$(abspath target/ansible.jsonl) cargo test $(CARGO_FLAGS) --lib import::tests::ansible)

runner: ## the tests of the lab's runner, and that its catalogue has all tests
	cd tests/lab && python3 -B -m unittest --quiet runner.test_runner
	tests/lab/run check

sim: ## the simulation alone, optimised, with 20,000 cases; SEEDS=n for more of it, SEQUENCES=n for more sequences of commands
	QUORATE_SEEDS=$(or $(SEEDS),122) cargo test $(FAST) --test all killed_runs -- --nocapture
	cargo test $(FAST) --test all sim:: -- --nocapture --skip killed_runs
	cargo test $(FAST) --test all $(YEARS)
	cargo build $(FAST) --bin quorate
	QUORATE_SEEDS=$(or $(SEQUENCES),50) cargo test $(FAST) --test all many_sequences -- --ignored

## Long tests, and generated files

release: ## signed repositories for apt and dnf, quorate for any Linux and for macOS, and checksums, in target/dist; KEY=name of gpg's key
	packaging/release

release-test: ## the stories `installed` and `released` with the packages of `make release`, or of DIST=DIRECTORY (root, Debian)
	packaging/unpack $(or $(DIST),target/dist) target/unpacked
	DIST=$(abspath $(or $(DIST),target/dist)) QUORATE_BIN=$(abspath target/unpacked) $(RUN) $(or $(STORY),installed released)

mac: ## quorate compiles and links for macOS on Apple silicon; the program cannot run here
	packaging/mac

packages-check: ## the packages, lintian, rpmlint, the same bytes again, install, upgrade and removal (root, Debian)
	packaging/check

test-all: export ALL := 1
test-all: test sim check web-test lab-test ## all tests, with the whole catalogue of the lab (root, Debian, a day)

deny: ## licences, sources and duplicate versions of all crates, with cargo-deny; `make test` checks the same with less
	command -v cargo-deny >/dev/null || cargo install --locked cargo-deny
	cargo deny --workspace check licenses sources bans

web-shots: ## screenshots of the page at two widths, light and dark, in target/shots
	SHOTS=$(abspath $(or $(SHOTS),target/shots)) WEB_SCRIPT=shots $(IN_CHROMIUM)

schema: ## the fields, flags and feature gates of Kubernetes for `quorate spec check`, from its Go modules
	go run tests/schema/main.go v1.30.14 v1.31.14 v1.32.13 v1.33.13 v1.34.4 v1.35.12 v1.36.8 v1.37.4 v1.38.0 >target/kubernetes.txt
	mv target/kubernetes.txt coordinator/src/spec/model/kubernetes.txt

fuzz: ## every reader of strangers' bytes, for SECONDS_EACH=n (60) each (needs cargo-fuzz and g++)
	SECONDS_EACH=$(or $(SECONDS_EACH),60) tests/fuzz/run

crash-matrix: agent-deb ## everything is killed at every moment, on real nodes; PARTS="operations node" for some of it (root, Debian, two hours)
	$(PLAY) crash-matrix

cases: agent-deb ## specifications and machines that people have met, from tests/cases (root, Debian, a quarter of an hour)
	cargo test $(CARGO_FLAGS) --test all cases::
	$(PLAY) cases cases-matrix

topologies: agent-deb ## clusters of different shapes and versions, each broken once; ONLY=v1.37.2,rpm for some (root, Debian, hours)
	$(PLAY) topologies balancers external_etcd node_local rpm

doctor-matrix: agent-deb ## `quorate doctor` has to name provoked failures, and `quorate repair` to end them; ONLY=kubelet,VRRP for some (root, Debian, over an hour)
	$(PLAY) doctor-matrix

soak: agent-deb ## pairs of faults on a cluster with tenants, and `quorate repair`; ROUNDS=30 from SEED=1 (root, Debian, hours)
	$(PLAY) --rounds $(or $(ROUNDS),30) --seed $(or $(SEED),1) soak

conformance: agent-deb ## Kubernetes' conformance suite, after an upgrade, a restore, a repair and new keys (root, Debian, an hour)
	$(PLAY) conformance

cilium-test: agent-deb ## Cilium, built from its Go module, replaces kube-proxy and enforces a NetworkPolicy (root, Debian, half an hour)
	$(PLAY) cilium

drill-matrix: agent-deb ## each fault of `quorate drill`, also with a killed coordinator; ONLY=reboot for some (root, Debian, half an hour)
	$(PLAY) drill-matrix

monitoring-test: agent-deb ## Prometheus and Alertmanager watch a cluster during faults; ONLY=none,alarm for some (root, Debian, three quarters of an hour)
	$(PLAY) monitoring

vm-test: agent-deb ## a virtual machine's first boot: cloud-init, the .deb, enrolment, real kernel modules (root, Debian); WHOLE=1 to a cluster, and to a worker
	$(PLAY) $(if $(WHOLE),vm-cluster,first-boot)

upgrade-chain: agent-deb ## upgrades from v1.30 to v1.38, and one with failures in the middle; ONLY=adopted for some (root, Debian, hours)
	$(PLAY) upgrade-chain

restore-matrix: agent-deb ## etcd is restored after each kind of loss, while everything is killed; ONLY=external for some (root, Debian, an hour)
	$(PLAY) restore-matrix

## Benchmarks

# The lab's nodes get optimised programs.
bench-%: BIN := $(MEASURED)
# Builds the last release, which runs beside this build, and sets the directory of its programs.
WITH_RELEASE = QUORATE_RELEASE=$$(tests/compat/build 88aaa173 measured) || exit; export QUORATE_RELEASE;

measured:
	cargo build $(CARGO_FLAGS) --profile measured --bin quorate --bin quorate-agent
	PROGRAMS=$(MEASURED) packaging/build dev

bench-storm: ## an agent under a flood of connections and calls
	cargo build $(FAST) --bin storm
	ulimit -n 20000; target/fast/storm

bench-storm-lab: measured ## the same of a node of the demo's cluster
	cargo build $(CARGO_FLAGS) --profile measured --bin storm
	$(LAB_ENV) tests/lab/bench-storm

bench-enrol: ## 1,000 machines enrol simultaneously with a coordinator that has one processor
	cargo build $(FAST) --bin quorate --bin enrol-storm
	ulimit -n 8192; target/fast/enrol-storm target/fast/quorate

bench-fleet: fleet ## status, plan and a new worker with N=5000 agents on machines in memory, over their baselines
	ulimit -n 20000; $(MEASURED)/fleet $(MEASURED)/quorate compare $(or $(N),5000)

bench-waves: fleet ## a new kube-proxy on 103 such machines
	ulimit -n 20000; $(MEASURED)/fleet $(MEASURED)/quorate waves

bench-growth: fleet ## what commands cost the coordinator with N=50,500,5000 agents on machines in memory
	ulimit -n 20000; $(MEASURED)/fleet $(MEASURED)/quorate growth $(or $(N),$(SIZES))

bench-rollout: fleet ## 100 of these machines reboot, ten at a time, over the ideal time for that
	$(MEASURED)/fleet $(MEASURED)/quorate rollout

fleet:
	cargo build $(CARGO_FLAGS) --profile measured --bin quorate --bin fleet

bench-large: measured ## commands on a control plane with NODES=2000 and PODS=20000 of kwok, and the executor's memory
	$(DOWN_AFTER) $(LAB_ENV) tests/lab/bench-large

bench-ansible: measured ## `quorate up` over a playbook of the guide, on bare nodes and with nothing to do
	$(DOWN_AFTER) $(LAB_ENV) tests/lab/bench-ansible

bench-loop: ## from an edit in the coordinator or the agent to a unit test, and to the programs of all tests and of the lab
	tests/bench-loop

bench-page: ## the first paint of the page with 5,000 simulated nodes, and its delay behind a run
	WEB_SCRIPT=bench $(IN_CHROMIUM)

bench-bringup: measured ## bring-up by quorate over bring-up by the documented sequence
	$(DOWN_AFTER) $(LAB_ENV) tests/lab/bench-bringup

bench-doctor: measured ## doctor and repair over those of the last release
	$(WITH_RELEASE) $(DOWN_AFTER) $(LAB_ENV) tests/lab/bench-doctor

bench-balancers: measured ## the longest time without an answer if a machine is lost, for each kind of load balancer
	$(DOWN_AFTER) $(LAB_ENV) cargo test $(CARGO_FLAGS) --test lab -- --ignored --nocapture balancer_speed::

bench-failover: measured ## how long applications suffer if a machine is lost, beside the documented set-up; ROUNDS=3
	$(DOWN_AFTER) $(LAB_ENV) cargo test $(CARGO_FLAGS) --test lab -- --ignored --nocapture failover::

bench-etcd: measured ## bring-up with an external etcd over bring-up with a stacked one
	$(DOWN_AFTER) $(LAB_ENV) cargo test $(CARGO_FLAGS) --test lab -- --ignored --nocapture etcd_speed::

bench-upgrade: measured ## an upgrade to the next minor version by quorate over the documented one, under load
	$(LAB_ENV) tests/lab/bench-upgrade

bench-overhead: measured ## the share of a bring-up that quorate itself takes
	$(DOWN_AFTER) $(LAB_ENV) tests/lab/bench-overhead

bench-backup: measured ## a backup of 1 GiB under load: time, memory, latency of the API
	$(LAB_ENV) tests/lab/bench-backup

bench-commands: measured ## the everyday commands on the demo's cluster, and with ten times its nodes and objects
	$(DOWN_AFTER) $(LAB_ENV) tests/lab/bench-commands

bench-agent: measured ## size and memory of the agent as it is released, and what its socket costs a call
	cargo build --locked --release -p quorate-agent
	cargo bench --locked -p quorate-agent --features fake --bench split
	QUORATE_BIN=$(abspath $(BIN)) tests/lab/bench-agent target/release/quorate-agent
