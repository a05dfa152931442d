//go:build long

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// deploy runs an action with --yes. It gives an unhealthy node a second.
func (s site) deploy(action string, more ...string) (string, int) {
	s.t.Helper()
	return s.run("deploy-cluster.sh", append([]string{action, "--nodes", s.nodes, "--secrets", s.certs, "--binary",
		filepath.Join(s.dir, "membershipd"), "--without-proof", "a test of the script", "--wait", "1", "--yes"}, more...)...)
}

// installed is a site whose hosts can take settings.
func installed(t *testing.T) site {
	t.Helper()
	s := newSite(t)
	s.giveCerts()
	for i := range s.hosts {
		s.write(s.at(i, "etc/systemd/system/any"), "", 0o600)
	}
	return s
}

func (s site) stoppedNodes() string {
	var all []string
	for i := range s.hosts {
		if s.stopped(i) {
			all = append(all, fmt.Sprint("n", i+1))
		}
	}
	return strings.Join(all, " ")
}

// TestOnlyTakeDownStopsNodes fails for an action that stops a daemon by itself, and so does not
// ask.
func TestOnlyTakeDownStopsNodes(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("*.*sh")
	if err != nil || len(files) <= len(scripts) {
		t.Fatalf("the scripts are %q: %v", files, err)
	}
	harmless := regexp.MustCompile(`(?m)^\s*#.*|systemctl (is-active|cat|enable|start|reload|daemon-reload) ?|` +
		`systemctl disable --quiet --now membershipd-backup\.timer|kill -- "-\$pid"`)
	stops := regexp.MustCompile(`.*\b(systemctl|p?kill|killall|reboot|shutdown|poweroff|take_down_one|` +
		`use_new_unit)\b.*`)
	var found []string
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range stops.FindAllString(harmless.ReplaceAllString(string(b), ""), -1) {
			found = append(found, file+": "+strings.TrimSpace(line))
		}
	}
	// drop_other_unit stops a daemon only after use_new_unit. Of its callers in deploy-cluster.sh,
	// install refuses hosts that run, and the other two prepare a node in take_down.
	const want = `deploy-cluster.sh: use_new_unit
deploy-cluster.sh: use_new_unit
deploy-cluster.sh: use_new_unit
lib.bash: on_each take_down_one "$@"
lib.bash: take_down_one() {
lib.bash: say "systemctl $verb \$unit"
old-unit.sh: use_new_unit
old-unit.sh: use_new_unit() { say "unit=$service secrets=$config/secrets"; }
old-unit.sh: if test -e $units/$service; then systemctl disable --quiet --now $service; fi
old-unit.sh: systemctl disable --quiet --now $old_service`
	if got := strings.Join(found, "\n"); got != want {
		t.Errorf("only take_down may stop a daemon, and these lines do:\n%s", got)
	}
}

// TestNoActionStopsANodeThatIsNeeded tries every action that the help lists.
func TestNoActionStopsANodeThatIsNeeded(t *testing.T) {
	t.Parallel()
	s := installed(t)
	s.write(s.at(2, "dead"), "", 0o600)
	actions := regexp.MustCompile(`(?m)^  ([a-z]+)  `).FindAllStringSubmatch(s.must("deploy-cluster.sh", "--help"), -1)
	refusals := 0
	for _, action := range actions {
		out, code := s.deploy(action[1], "n1")
		if s.stoppedNodes() != "" {
			t.Fatalf("%s stopped %s while n3 was dead:\n%s", action[1], s.stoppedNodes(), out)
		}
		if code != 0 && strings.Contains(out, "cannot spare n1: n3 must be healthy first") {
			refusals++
		}
		if s.has(0, "etc/unibus/membershipd.env") || s.has(0, "opt/unibus/incoming") {
			t.Fatalf("%s left files on n1:\n%s", action[1], out)
		}
	}
	if refusals != 4 {
		t.Errorf("%d of %d actions refused, want stop, restart, upgrade and config", refusals, len(actions))
	}
}

func TestWhatTheClusterCanSpare(t *testing.T) {
	t.Parallel()
	lines := func(format string, first, step int) (all string) {
		for i := range 8 { // at least 4 s, and --wait is 1
			all += fmt.Sprintf(format+"\n", first+i*step)
		}
		return all
	}
	const status = `{"cluster_size": 3, "data": {"only_here": [
		"stream BUS/INVOICES",
		"consumer BUS/A]/$(b)"
	], "only_here_count": 5, "behind": {"first": ["x"]}}}`
	for name, c := range map[string]struct {
		host          int
		file, content string
		command       string
		fails         bool
		stopped, says string
	}{
		"all are healthy":     {0, "any", "", "restart", false, "n1 n2 n3", "not checked: which streams need n1"},
		"another is sick":     {2, "unhealthy", "", "restart", true, "", "n3 is not healthy: no quorum"},
		"the sick one itself": {2, "unhealthy", "", "restart n3", false, "n3", "n3 is healthy"},
		"by force":            {2, "unhealthy", "", "restart --force", false, "n1 n2 n3", "Going on because of --force"},
		"everything":          {2, "unhealthy", "", "stop", false, "n1 n2 n3", "All nodes stop"},
		"two at once":         {0, "any", "", "stop n1 n2", true, "", "cannot spare n1 n2"},
		"one name thrice":     {2, "dead", "", "stop n1 n1 n1", true, "", "cannot spare n1:"},
		"single replicas": {0, "statusz", status, "stop n1", false, "n1",
			"unavailable while n1 is down:\n    stream BUS/INVOICES\n    consumer BUS/A]/$(b)\n    and 3 more\n[n1] stop"},
		"an unlisted member": {0, "statusz", `{"cluster_size": 4}`, "stop n1", true, "", "the cluster has 4 nodes"},
		"a long copy": {2, "reasons", lines("ORDERS: being copied, %d MiB of 900 MiB", 100, 100), "stop n1", false, "n1",
			"waiting for n3: ORDERS: being copied, 200 MiB"},
		"a lag that shrinks": {2, "reasons", lines("%d entries behind", 90, -1), "stop n1", false, "n1", "n3 is healthy"},
		"a lag that grows":   {2, "reasons", lines("%d entries behind", 90, 1), "stop n1", true, "", "no progress"},
		"only the goal moves": {2, "reasons", lines("catching up, at entry 5 of %d", 9, 1), "stop n1", true, "",
			"no progress"},
		"only time passes": {2, "reasons", lines("no leader for 1m%d.5s", 1, 1), "stop n1", true, "", "no progress"},
		"a failure meanwhile": {2, "reasons", "copying\ncopying\nn2 stops\n", "stop n1", true, "",
			"n2 must be healthy first"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			s.write(s.at(c.host, c.file), c.content, 0o600)
			args := strings.Fields(c.command)
			out, code := s.deploy(args[0], args[1:]...)
			if (code != 0) != c.fails || s.stoppedNodes() != c.stopped || !strings.Contains(out, c.says) {
				t.Errorf("exit code %d, stopped %q; want %q and %q:\n%s", code, s.stoppedNodes(), c.stopped, c.says, out)
			}
		})
	}
}

// TestEachRestartAsksAgain: n3 dies while n1 gets its settings.
func TestEachRestartAsksAgain(t *testing.T) {
	t.Parallel()
	s := installed(t)
	s.write(filepath.Join(s.dir, "hostbin", "logger"), "#!/bin/bash\nrm -f "+s.at(2, "active")+"\n", 0o755)
	if out, code := s.deploy("config"); code == 0 || s.stoppedNodes() != "n1" || !strings.Contains(out, "n3 is stopped") {
		t.Errorf("exit code %d, stopped %q:\n%s", code, s.stoppedNodes(), out)
	}
}

// TestRestoreKeepsTheDataDirectory: the store stays on the disk that a symlink names.
func TestRestoreKeepsTheDataDirectory(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	data := s.at(0, "var/lib/unibus/data")
	if err := os.Rename(data, s.at(0, "disk")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(s.at(0, "disk"), data); err != nil {
		t.Fatal(err)
	}
	s.must("backup-cluster.sh", s.backupArgs()...)
	s.write(s.at(0, "disk/jetstream"), "later", 0o600)
	s.fault(1, "cp -p", "fail")
	if out, code := s.run("backup-cluster.sh", s.restoreArgs()...); code == 0 || s.store(0) != "later" {
		t.Fatalf("a failed restore ends with %d and leaves %q:\n%s", code, s.store(0), out)
	}
	s.remove(1, "fault")
	s.must("backup-cluster.sh", s.restoreArgs()...)
	kept, _ := filepath.Glob(s.at(0, "disk/data.before-*/jetstream"))
	if got := s.read(s.at(0, "disk/jetstream")); got != "old store of "+s.hosts[0] || s.store(0) != got ||
		len(kept) != 1 || s.read(kept[0]) != "later" {
		t.Errorf("the disk has %q, and keeps %q", got, kept)
	}
}
