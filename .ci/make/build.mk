.PHONY: bin/chaos build daemon release-tools packages release test-packages clean

##@ Build and release

# Scenarios and tests build programs with the same flags, so that each package is compiled once.
# GOGC trades memory for the compiler's time.
bin/chaos:
	@CGO_ENABLED=0 GOGC=400 GOMEMLIMIT=1500MiB sh cmd/chaos/build.sh $(GO) build -v -trimpath -ldflags "-s -w" -o $@ ./cmd/chaos

build: daemon ## build static binaries in bin/
	CGO_ENABLED=0 $(GO) build -trimpath -ldflags "-s -w" -o bin/ ./cmd/chaos ./cmd/faultd

# With the flags of chaos and of the packages, so that the binary has the digest that its proofs name.
DAEMON = bin/membershipd
DAEMON_VERSION = $(or $(shell sh cmd/membershipd/version.sh),$(error cannot tell the daemon's version))
daemon:
	CGO_ENABLED=0 $(GO) build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$(DAEMON_VERSION)" -o "$(DAEMON)" ./cmd/membershipd

release-tools: ## install what 'make packages' needs
	$(GO) install github.com/goreleaser/goreleaser/v2@v2.17.0
	$(GO) install github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0

packages: ## build container images, and archives, deb and rpm packages in dist/; publishes nothing
	goreleaser release --snapshot --clean

release: ## build and publish the packages of a tagged commit
	goreleaser release --clean

test-packages: ## install the deb packages of dist/ on Debian hosts in containers
	UNIBUS_TEST_PACKAGES=$(CURDIR)/dist $(GO) test -count=1 -v -run TestDebianPackages ./docker/hosts

clean: ## delete binaries, packages and proofs
	rm -rf bin dist proofs proofs-simulated proofs-suite
