package repository_test

import (
	"encoding/json"
	"errors"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// pkg is what 'go list' says of a package.
type pkg struct {
	ImportPath string
	Dir        string
	Standard   bool
	Imports    []string
	Deps       []string
	GoFiles    []string
}

func list(t *testing.T, args ...string) []pkg {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Dir,Standard,Imports,Deps,GoFiles"}, args...)...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var ps []pkg
	d := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return ps
		} else if err != nil {
			t.Fatalf("read go list: %v", err)
		}
		ps = append(ps, p)
	}
}

// onlyImporters names, for each costly or dangerous dependency, the folders that may import it
// directly, and why no other package may.
var onlyImporters = []struct {
	dep     string
	folders []string
	why     string
}{
	{"github.com/nats-io/nats-server/", []string{"sut/membershipd", "cmd/membershipd", "sut/cluster/natsconf"},
		"the system under test is production code; the harness sees it as a black box, and shares only the code that " +
			"reads and checks its configuration"},
	{"github.com/compose-spec/", []string{"scenarios/internal/app/compose", "cmd/internal/discover"},
		"one package reads and runs Compose projects, and 'chaos init' looks at what it has read"},
	{"github.com/nats-io/jsm.go", []string{"scenarios/checkup", "cmd/membershipd"},
		"one place in each program reads the contexts of the nats command"},
	{"github.com/testcontainers/", []string{"docker"}, "one place knows containers; scenarios run on processes too"},
	{"github.com/moby/", []string{"docker", "scenarios/internal/app/compose"},
		"one place knows the containers of nodes, and one those of users; scenarios run on processes too"},
	{"github.com/onsi/ginkgo/", []string{"scenarios/suite"}, "scenarios are values that any runner can run"},
	{"github.com/onsi/gomega", []string{"scenarios/suite"}, "checkers judge, not assertions"},
	{"github.com/anishathalye/porcupine", []string{"reports/internal/linear"}, "one place searches for linearizations"},
	{"github.com/nats-io/nats.go",
		[]string{"sut/membershipd", "cmd/membershipd", "sut/client", "scenarios/workload", "scenarios/bench",
			"scenarios/internal/plan/generate", "scenarios/internal/app/tap", "scenarios/experiment/examples",
			"scenarios/internal/app/drive", "scenarios/natstest", "scenarios/checkup", "scenarios/internal/plan/script",
			"scenarios/internal/bench/testbed", "scenarios/internal/bench/syncbench",
			"scenarios/internal/catalogue/cost", "scenarios/internal/catalogue/uploads", "scenarios/internal/base/inventory",
			"scenarios/internal/clients"},
		"recording clients are the only clients: an unrecorded operation is missing evidence; sut/client is what they, " +
			"and users, are made of; scenarios/natstest gives them to programs under test; scenarios/checkup only asks, " +
			"and only clusters that no scenario started, or a copy of one; a script has messages, but no connection; " +
			"the evidence of cost is what the nodes count"},
	{"github.com/prometheus/prometheus/", []string{},
		"its query engine tests the alert rules; nothing that ships evaluates metrics"},
	{"github.com/google/nftables", []string{"faults/faultd/internal/network"},
		"only the agent touches the kernel's tables"},
	{"github.com/hanwen/go-fuse/", []string{"sut/cluster/powerfs/fusemount"},
		"the model of a disk is tested without a kernel; one package binds it to FUSE"},
	{"testing", []string{"scenarios/internal/enginetest", "scenarios/natstest", "sut/membershipd/internal/servertest",
		"sut/internal/synctrace"},
		"product code is not test code"},
}

func TestOnlyTheseFoldersImport(t *testing.T) {
	for _, p := range list(t, "./...") {
		rel := strings.TrimPrefix(p.ImportPath, module)
		for _, rule := range onlyImporters {
			for _, imp := range p.Imports {
				if imp != strings.TrimSuffix(rule.dep, "/") && !strings.HasPrefix(imp, rule.dep) ||
					rule.dep == "testing" && imp != "testing" {
					continue
				}
				if !within(rel, rule.folders) {
					t.Errorf("%s imports %s: %s", rel, imp, rule.why)
				}
			}
		}
	}
}

// contract is the package of interfaces between the harness and its backends. The packages below it
// implement them.
const contract = "sut/cluster"

// forbidden lists, for each folder, what nothing in it may depend on, however far away.
var forbidden = []struct {
	folder string
	deps   []string
	why    string
}{
	{"reports", []string{"github.com/nats-io/", "github.com/moby/", "github.com/testcontainers/", "testing",
		module + "scenarios", module + "docker", module + "faults", module + "sut"},
		"an auditor judges a bundle with this tree and the reader of block files alone"},
	{"sut/store", []string{"github.com/nats-io/", module + "scenarios", module + "docker", module + "faults",
		module + "reports", module + "sut", "testing"},
		"the daemon's audit and the harness's judgement read the same files, and neither knows of the other"},
	{"sut/membershipd", []string{module + "scenarios", module + "docker", module + "faults", module + "reports",
		module + "sut/cluster", "github.com/testcontainers/"},
		"production code knows nothing of its harness"},
	{"faults", []string{module + "scenarios", module + "docker", module + "reports/check", module + "reports/gate",
		"github.com/nats-io/"},
		"faults act on the interfaces of sut/cluster; of the reports they know only the words of the record"},
	{"sut", []string{module + "faults", module + "scenarios", module + "docker", module + "cmd"},
		"what is tested, and the backends that run it, know of nothing that uses them"},
	{contract, []string{"github.com/"}, "the contract is the standard library and nothing else"},
	{"sut/internal/mark", []string{"github.com/"}, "it is one more file of a store"},
	{"sut/cluster/observe", []string{"github.com/nats-io/"}, "nodes are asked over HTTP, one by one"},
	{"reports/history", []string{"github.com/"}, "the record can be read by anybody"},
}

func TestForbiddenDependencies(t *testing.T) {
	for _, p := range list(t, "./...") {
		rel := strings.TrimPrefix(p.ImportPath, module)
		for _, rule := range forbidden {
			if !within(rel, []string{rule.folder}) || rule.folder == contract && rel != contract {
				continue
			}
			for _, d := range p.Deps {
				for _, bad := range rule.deps {
					if d == bad || bad != "testing" && strings.HasPrefix(d, bad) && !allowed(rule.folder,
						strings.TrimPrefix(d, module)) {
						t.Errorf("%s depends on %s: %s", rel, d, rule.why)
					}
				}
			}
		}
	}
}

// allowed reports whether every package of the folder may depend on dep, whatever the table says.
func allowed(folder, dep string) bool {
	return dep == contract || within(dep, []string{folder, "sut/store", "sut/internal/mark", "sut/base/spelling",
		"sut/base/release", "sut/knownbugs", "sut/internal/serverbugs"})
}

// scenarioLayers lists the layers of the folder scenarios, the lowest first. A package may import its own layer and
// the layers below it. So the engine knows no scenario, and a scenario can be added without touching the engine.
//
// An internal package belongs to the layer whose folder it is in. The other packages are listed by name.
var scenarioLayers = []struct {
	name    string
	folders string // below scenarios, with their subfolders; "." is only the package scenarios itself
}{
	{"base", "internal/base"},
	{"engine", "engine workload traffic internal/clients"},
	{"app", "internal/app"},
	{"plan", "internal/plan"},
	{"catalogue", "internal/catalogue internal/enginetest . coverage upgrade"},
	{"tools", "internal/run internal/explore internal/bench bench bisect checkup experiment explore export natstest " +
		"regress runner suite trackrecord"},
}

// layerOf returns the index of a package's layer, or -1 if it has none. If two folders contain the package, the higher
// layer counts.
func layerOf(importPath string) int {
	rel, err := filepath.Rel(module+"scenarios", importPath)
	for i, layer := range slices.Backward(scenarioLayers) {
		if err == nil && within(filepath.ToSlash(rel), strings.Fields(layer.folders)) {
			return i
		}
	}
	return -1
}

func TestScenariosImportDownwards(t *testing.T) {
	for _, p := range list(t, "./scenarios/...") {
		own := layerOf(p.ImportPath)
		if own < 0 {
			t.Errorf("%s is in no layer: move it into the folder of its layer", p.ImportPath)
			continue
		}
		for _, imp := range p.Imports {
			if other := layerOf(imp); other > own {
				t.Errorf("%s, in the layer %s, imports %s from the higher layer %s", p.ImportPath,
					scenarioLayers[own].name, imp, scenarioLayers[other].name)
			}
		}
	}
}

// daemonImports lists what the packages below sut/membershipd import from each other, and what for.
// The daemon composes them: whatever a package needs from above, it takes as a function or an
// interface.
var daemonImports = []struct{ from, to, why string }{
	{"backup", "access", "the consumers that feed second sites"},
	{"backup", "control", "access is read and written through the control API"},
	{"backup", "health", "whether the store is encrypted"},
	{"backup", "internal/fence", "the stamps of fenced streams"},
	{"backup", "internal/space", "the reserve that nightly backups must leave to the store"},
	{"control", "access", "records are part of the answers"},
	{"control", "health", "the status is an answer"},
	{"control", "internal/rules", "an access file is checked as the nodes would"},
	{"internal/api", "access", "records of users, roles and rooms"},
	{"internal/api", "control", "requests and answers"},
	{"internal/api", "health", "whether a bucket can be written, and how full it is"},
	{"internal/api", "internal/rules", "which changes it refuses"},
	{"internal/api", "internal/streams", "conditional writes"},
	{"internal/api", "internal/users", "every change is decided on the index, with the caller's present rights"},
	{"internal/calls", "internal/diverged", "the messages of a last copy in memory"},
	{"internal/calls", "internal/fence", "a restore or a move may keep a stream's unsafe settings"},
	{"internal/calls", "internal/objects", "it attaches this to each object store"},
	{"internal/calls", "internal/space", "whether a write fits on the disks"},
	{"internal/calls", "internal/streams", "the account whose batches must fit its limit"},
	{"internal/certs", "health", "the status of the listeners"},
	{"internal/clock", "internal/streams", "questions to the other nodes"},
	{"internal/compare", "control", "the operator's choice of a replica, and why it is refused"},
	{"internal/compare", "health", "replicas that differ are not current"},
	{"internal/compare", "internal/absence", "why a replica lacks a message"},
	{"internal/compare", "internal/diverged", "messages that only a healed replica had"},
	{"internal/compare", "internal/probation", "a replica that returns waits for its result"},
	{"internal/compare", "internal/streams", "the meta group, and the bucket whose records are expendable"},
	{"internal/diskprobe", "health", "the age of a write that never succeeded"},
	{"internal/diverged", "internal/space", "whether messages can be kept aside"},
	{"internal/embedded", "internal/calls", "it attaches these guards to each server"},
	{"internal/embedded", "internal/descriptors", "the budget of the server's own ports"},
	{"internal/embedded", "internal/diverged", "the guards of a server share one such folder"},
	{"internal/embedded", "internal/edits", "it runs the barrier"},
	{"internal/embedded", "internal/fence", "each server enforces the fences of restores and moves"},
	{"internal/embedded", "internal/groupcommit", "it attaches this to each server"},
	{"internal/embedded", "internal/inflight", "it follows the pulls at each leader"},
	{"internal/embedded", "internal/opening", "limits are lifted while the store opens"},
	{"internal/embedded", "internal/probation", "replicas wait for it after a start"},
	{"internal/embedded", "internal/replay", "what the server applies again after a crash"},
	{"internal/embedded", "internal/snapshot", "it attaches this to each server"},
	{"internal/embedded", "internal/space", "the disk that snapshots must not fill"},
	{"internal/embedded", "internal/streams", "accounts, and questions to the other nodes"},
	{"internal/embedded", "internal/supervisor", "the guards are named tasks"},
	{"internal/embedded", "internal/users", "the node's own logins"},
	{"internal/embedded", "repair", "the store is repaired before it opens"},
	{"internal/failover", "internal/streams", "routes, and the accounts whose groups go first"},
	{"internal/firewall", "internal/descriptors", "whether another client fits"},
	{"internal/founding", "health", "the observed meta group"},
	{"internal/founding", "internal/streams", "routes, and the meta group"},
	{"internal/leadership", "internal/seam", "the flags of Raft members, and the reads of streams"},
	{"internal/lease", "internal/descriptors", "whether another block fits"},
	{"internal/leave", "control", "the answer"},
	{"internal/leave", "internal/api", "the subject of the request"},
	{"internal/leave", "internal/streams", "the request to the meta leader"},
	{"internal/metrics", "health", "the status that it exports"},
	{"internal/metrics", "internal/certs", "the certificates in use"},
	{"internal/monitor", "health", "the facts that it collects, and their judgement"},
	{"internal/monitor", "internal/space", "the size and the reserve of the disk"},
	{"internal/monitor", "internal/streams", "which streams there must be, and the probe's writes"},
	{"internal/probation", "health", "replicas that do not serve yet are not current"},
	{"internal/probation", "internal/streams", "the account whose streams can be edited"},
	{"internal/rendezvous", "health", "the nodes that wait"},
	{"internal/rendezvous", "internal/descriptors", "whether another caller fits"},
	{"internal/rendezvous", "internal/streams", "valid names of nodes"},
	{"internal/replay", "internal/absence", "what a start finds missing"},
	{"internal/rules", "access", "the index that a change must fit"},
	{"internal/seam", "internal/seqset", "the messages of a snapshot"},
	{"internal/signon", "access", "users and their bindings"},
	{"internal/signon", "control", "a login changes users through the control API"},
	{"internal/signon", "health", "whether there is a quorum"},
	{"internal/signon", "internal/users", "the index, and bindings that wait for a quorum"},
	{"internal/signon", "sso", "the person whom a token names"},
	{"internal/snapshot", "internal/space", "when a snapshot must free the files that it keeps"},
	{"internal/space", "internal/streams", "accounts, and questions to the other nodes"},
	{"internal/streams", "control", "the name of the setting with the number of replicas"},
	{"internal/streams", "health", "the facts by which a node may create streams"},
	{"internal/users", "access", "the index and its copy on disk"},
	{"internal/users", "control", "subjects that only administrators may publish to"},
	{"internal/users", "health", "the age of what was never heard"},
	{"internal/users", "internal/firewall", "the rules of each client that logs in"},
	{"internal/users", "internal/memory", "the budget of each client that logs in"},
	{"internal/users", "internal/streams", "the buckets that are watched"},
	{"mirror", "access", "the subjects that another site receives"},
	{"repair", "health", "the status of the store"},
	{"repair", "internal/streams", "accounts, and questions to the other nodes"},
}

// daemonLeaves may be imported by every package of the daemon. They import none.
var daemonLeaves = []string{"internal/gate", "internal/leadership", "internal/lease", "internal/mutant",
	"internal/stall", "internal/seam", "internal/seqset", "internal/sysreq", "internal/tick", "internal/workaround"}

func TestDaemonImportsDownwards(t *testing.T) {
	const daemon = module + "sut/membershipd/"
	found := map[string]bool{}
	for _, p := range list(t, "./sut/membershipd/...") {
		from, below := strings.CutPrefix(p.ImportPath, daemon)
		for _, imp := range p.Imports {
			to, ours := strings.CutPrefix(imp, daemon)
			if !below || !ours || slices.Contains(daemonLeaves, to) && !slices.Contains(daemonLeaves, from) {
				continue
			}
			found[from+" "+to] = true
		}
	}
	for _, a := range daemonImports {
		if arrow := a.from + " " + a.to; !found[arrow] {
			t.Errorf("%s does not import %s any more: take it out of daemonImports", a.from, a.to)
		} else {
			delete(found, arrow)
		}
	}
	for arrow := range found {
		from, to, _ := strings.Cut(arrow, " ")
		t.Errorf("%s imports %s: take what it needs as a function, or say in daemonImports what the import is for", from, to)
	}
}

// movesOrHolds matches the functions that move a leader or hold a replica back, by their full names.
var movesOrHolds = regexp.MustCompile(
	`server\.RaftNode\)\.(SetObserver|StepDown|Campaign\w*|(Pause|Resume)Apply|DrainAndReplaySnapshot)$|` +
		`server\.Server\)\.(LameDuckShutdown|JetStreamStepdown\w+)$|streams\.Client\)\.StepDown$|` +
		`seam\.(Raft\)\.(StepDown|Campaign)|Member\)\.\w+DirectGets|Pauses\)\.[A-Z]\w*|HoldFollower|StopRaft)$`)

// loadTyped returns the production code of a pattern, with its types.
func loadTyped(t *testing.T, pattern string) []*packages.Package {
	t.Helper()
	// With the flags of 'make test', all of it is in the build cache.
	config := &packages.Config{Mode: packages.LoadSyntax, Fset: token.NewFileSet(), BuildFlags: []string{"-trimpath"},
		Dir: root, Env: append(os.Environ(), "CGO_ENABLED=0", "GOOS=linux")}
	loaded, err := packages.Load(config, pattern)
	if err != nil {
		t.Fatal(err)
	}
	if packages.PrintErrors(loaded) > 0 {
		t.Fatal("the packages do not compile")
	}
	return loaded
}

func TestOnlyLeadershipMovesLeadersAndHoldsReplicas(t *testing.T) {
	t.Parallel()
	const daemon = module + "sut/membershipd/"
	var outside []string
	for _, p := range loadTyped(t, "./sut/membershipd/...") {
		for name, object := range p.TypesInfo.Uses {
			f, ok := object.(*types.Func)
			if ok && p.PkgPath != daemon+"internal/leadership" && movesOrHolds.MatchString(f.FullName()) {
				outside = append(outside, p.Name+"/"+filepath.Base(p.Fset.File(name.Pos()).Name())+": "+f.Name())
			}
		}
	}
	slices.Sort(outside)
	// Here another node acts, or the server itself.
	if want := []string{"api/trail.go: StepDown", "embedded/stop.go: LameDuckShutdown"}; !slices.Equal(outside, want) {
		t.Errorf("these calls go past internal/leadership: %q, want only %q; give it a reason instead", outside, want)
	}
}

func within(rel string, folders []string) bool {
	for _, f := range folders {
		if rel == f || strings.HasPrefix(rel, f+"/") {
			return true
		}
	}
	return false
}

func TestEveryPackageHasOneDocComment(t *testing.T) {
	for _, p := range list(t, "./...") {
		docs := 0
		for _, f := range p.GoFiles {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, f), nil,
				parser.PackageClauseOnly|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			if file.Doc != nil && !strings.HasPrefix(file.Doc.Text(), "go:build") {
				docs++
			}
		}
		if docs != 1 && len(p.GoFiles) > 0 {
			t.Errorf("%s has %d package doc comments, want one", p.ImportPath, docs)
		}
	}
}

// writtenByRelease matches test data that a release wrote. It may be binary.
var writtenByRelease = regexp.MustCompile(`(^|/)testdata/[0-9a-f]{7,8}/`)

// TestNothingBuiltIsCommitted looks at what git tracks: a binary there is downloaded by everybody
// for ever.
func TestNothingBuiltIsCommitted(t *testing.T) {
	out, err := exec.Command("git", "-C", root, "--git-dir=.git", "ls-files", "-z").Output()
	if err != nil {
		t.Skipf("not a git checkout: %v", err)
	}
	names := strings.Split(strings.TrimRight(string(out), "\x00"), "\x00")
	if len(names) < 100 {
		t.Fatalf("git ls-files names %d files", len(names))
	}
	for _, name := range names {
		b, err := fs.ReadFile(checkout, name)
		if errors.Is(err, os.ErrNotExist) {
			continue // deleted and not committed yet
		}
		if err != nil {
			t.Fatal(err)
		}
		binary := strings.Contains(string(b[:min(len(b), 8000)]), "\x00")
		if binary && !writtenByRelease.MatchString(name) || len(b) > 256<<10 {
			t.Errorf("%s (%d bytes) is not source: generate it, or add it to .gitignore", name, len(b))
		}
	}
}
