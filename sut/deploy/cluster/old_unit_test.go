//go:build long

package cluster_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	oldUnit   = "etc/systemd/system/membershipd-cluster.service"
	newUnit   = "etc/systemd/system/membershipd.service"
	oldBinary = "#!/bin/sh\necho the old version\n"
)

func digestOf(content string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(content))) }

// withOldHosts is a site that runs oldBinary. The hosts named are as release 5da7d72 installed
// them.
func withOldHosts(t *testing.T, old ...int) site {
	t.Helper()
	s := installed(t)
	release := "releases/" + digestOf(oldBinary)
	for i := range s.hosts {
		s.write(s.at(i, "opt/unibus/"+release+"/membershipd"), oldBinary, 0o755)
		s.write(s.at(i, "usr/local/bin/any"), "", 0o600)
		s.write(s.at(i, "digest"), digestOf(oldBinary), 0o600)
		err := os.Symlink(release, s.at(i, "opt/unibus/current"))
		if err == nil && !slices.Contains(old, i) {
			err = os.Symlink(s.at(i, "opt/unibus/current/membershipd"), s.at(i, "usr/local/bin/membershipd"))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, i := range old {
		s.write(s.at(i, oldUnit), s.read("testdata/5da7d72/membershipd-cluster.service"), 0o644)
		s.write(s.at(i, "opt/unibus/cluster.env"), s.read("testdata/5da7d72/cluster.env"), 0o644)
		s.write(s.at(i, "opt/unibus/secrets/cluster.pass"), "a password", 0o400)
		s.write(s.at(i, "active"), "old", 0o600)
		s.write(s.at(i, "enabledold"), "", 0o600)
	}
	return s
}

func (s site) mustDeploy(action string, more ...string) string {
	s.t.Helper()
	out, code := s.deploy(action, more...)
	if code != 0 {
		s.t.Fatalf("%s ended with %d:\n%s", action, code, out)
	}
	return out
}

// wantMigrated wants a host that runs the binary under today's unit, and has nothing of the old
// one.
func (s site) wantMigrated(i int, binary string) {
	s.t.Helper()
	for path, want := range map[string]bool{
		"active": true, "enabled": true, newUnit: true, "etc/unibus/membershipd.env": true,
		"etc/unibus/secrets/certs/route.key": true, "usr/local/bin/membershipd": true, "second-daemon": false,
		"enabledold": false, oldUnit: false, "opt/unibus/cluster.env": false, "opt/unibus/secrets/cluster.pass": false,
	} {
		if s.has(i, path) != want {
			s.t.Errorf("n%d has %s: %t, want %t", i+1, path, !want, want)
		}
	}
	if got := strings.TrimSpace(s.read(s.at(i, "digest"))); got != digestOf(binary) || s.runsOldUnit(i) {
		s.t.Errorf("n%d runs %s, want %s; under the old unit: %t", i+1, got, digestOf(binary), s.runsOldUnit(i))
	}
}

func (s site) newBinary() string { return s.read(filepath.Join(s.dir, "membershipd")) }

// TestUpgradeMigratesOldHosts: n2 also has the unit that the kit of release a09a63c added.
func TestUpgradeMigratesOldHosts(t *testing.T) {
	t.Parallel()
	s := withOldHosts(t, 0, 1)
	s.write(s.at(1, newUnit), "", 0o644)
	s.write(s.at(0, oldUnit+".d/memory.conf"), "MemoryMax=4G", 0o644)
	s.write(s.at(0, "opt/unibus/secrets/own.key"), "", 0o600)
	s.mustDeploy("upgrade")
	for i := range s.hosts {
		s.wantMigrated(i, s.newBinary())
	}
	if s.read(s.at(0, newUnit+".d/memory.conf")) != "MemoryMax=4G" || !s.has(0, "opt/unibus/secrets/own.key") {
		t.Error("the administrator's own files are lost")
	}
	for line := range strings.Lines(s.read("testdata/5da7d72/cluster.env")) {
		name, _, _ := strings.Cut(line, "=")
		keeps := name
		if strings.Contains(line, "=/var/lib/") {
			keeps = line
		}
		if !strings.HasPrefix(line, "#") && !strings.Contains(s.read(s.at(0, "etc/unibus/membershipd.env")), keeps) {
			t.Errorf("the new settings lack %s", keeps)
		}
	}
}

func TestMigrationAsksTheCluster(t *testing.T) {
	t.Parallel()
	s := withOldHosts(t, 0, 1, 2)
	s.write(s.at(2, "unhealthy"), "", 0o600)
	out, code := s.deploy("upgrade")
	if code == 0 || !strings.Contains(out, "cannot spare n1") || s.stoppedNodes() != "" || s.has(0, newUnit) {
		t.Errorf("exit code %d, stopped %q:\n%s", code, s.stoppedNodes(), out)
	}
}

// TestInterruptedMigration ends the migration of n2 at a call of systemctl, and runs it again.
func TestInterruptedMigration(t *testing.T) {
	t.Parallel()
	for call, running := range map[string]string{"disable *-cluster.service": "n1 n2 n3", "restart *": "n1 n3"} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			s := withOldHosts(t, 0, 1)
			s.write(s.at(1, "fails"), call, 0o600)
			if out, code := s.deploy("upgrade", "n2"); code == 0 || s.running() != running {
				t.Fatalf("exit code %d, and %s run:\n%s", code, s.running(), out)
			}
			s.remove(1, "fails")
			s.mustDeploy("upgrade", "n1", "n2")
			s.wantMigrated(0, s.newBinary())
			s.wantMigrated(1, s.newBinary())
		})
	}
}

// TestRestartsCheckTheBinary: the unit of n1 starts another binary, as a drop-in could make it.
func TestRestartsCheckTheBinary(t *testing.T) {
	t.Parallel()
	for _, action := range []string{"upgrade", "restart"} {
		t.Run(action, func(t *testing.T) {
			t.Parallel()
			s := withOldHosts(t)
			s.write(s.at(0, "pinned"), "", 0o600)
			s.write(s.at(0, "digest"), digestOf("another"), 0o600)
			out, code := s.deploy(action, "--force")
			says := "n1 runs sha256:" + digestOf("another") + ", not"
			if code == 0 || !strings.Contains(out, says) || s.stoppedNodes() != "n1" {
				t.Errorf("exit code %d, stopped %q:\n%s", code, s.stoppedNodes(), out)
			}
			if out, _ := s.deploy("status"); strings.Count(out, "which is not the installed version") != 1 {
				t.Errorf("status prints:\n%s", out)
			}
		})
	}
}

// TestActionsOnOldHosts: n1 has the old unit, n2 both, n3 today's.
func TestActionsOnOldHosts(t *testing.T) {
	t.Parallel()
	s := withOldHosts(t, 0, 1)
	s.write(s.at(1, newUnit), "", 0o644)
	s.write(s.at(1, "enabled"), "", 0o600)
	stillOld := func(after string) {
		t.Helper()
		for i := range 2 {
			if !s.runsOldUnit(i) || !s.has(i, "enabledold") || s.has(i, "enabled") || s.has(i, "second-daemon") {
				t.Fatalf("after %s n%d has not just the old unit:\n%s", after, i+1, s.read(s.at(i, "systemctl.log")))
			}
		}
	}
	if out := s.mustDeploy("status"); strings.Count(out, "the old version\n    has membershipd-cluster.service") != 2 {
		t.Errorf("status prints:\n%s", out)
	}
	if out, code := s.deploy("install", "n1"); code == 0 || !strings.Contains(out, "n1 runs already") {
		t.Errorf("install ends with %d:\n%s", code, out)
	}
	if out := s.mustDeploy("certs", "n1"); !strings.Contains(out, "n1 uses the new certificates") {
		t.Errorf("certs prints:\n%s", out)
	}
	s.mustDeploy("restart", "n2")
	stillOld("restart")
	if s.mustDeploy("stop"); s.running() != "" {
		t.Errorf("after stop %s run", s.running())
	}
	s.mustDeploy("start")
	stillOld("start")
	s.must("backup-cluster.sh", s.backupArgs()...)
	if !s.stopped(0) {
		t.Error("the backup did not stop n1")
	}
	stillOld("backup")
	s.write(s.at(0, "var/lib/unibus/data/jetstream"), "later", 0o600)
	if s.must("backup-cluster.sh", s.restoreArgs()...); s.store(0) != "old store of "+s.hosts[0] {
		t.Errorf("after the restore n1 has %q", s.store(0))
	}
	stillOld("restore")

	s.mustDeploy("config", "n1")
	s.wantMigrated(0, oldBinary)
	for _, action := range []string{"stop", "install", "start"} {
		s.mustDeploy(action, "n2")
	}
	s.wantMigrated(1, s.newBinary())
}

func TestOldNodesFileIsAccepted(t *testing.T) {
	t.Parallel()
	d := newDesk(t, "")
	out := d.must("deploy-cluster.sh", "start", "--nodes", "testdata/5da7d72/nodes.env")
	if !strings.Contains(out, "[n3] would start the daemon") {
		t.Errorf("the dry run prints:\n%s", out)
	}
}
