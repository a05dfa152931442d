//go:build long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/internal/guide"
)

// runDaemon is a systemctl that starts the installed binary with the installed settings. All fake hosts share one
// machine, so it moves the paths into the host's folder and the listeners to the host's loopback address.
const runDaemon = `#!/bin/bash
case " $* " in
*" membershipd-backup.timer "*) ;;
*" membershipd-cluster.service "*) exit 5 ;;
*" is-active "*) test -e $HOST/pid && { [[ $2 == --quiet ]] || echo active; } ;;
*" enable "*"--now "*)
	mapfile -t settings < <(sed -nE "s#=/(etc|var)/#=$HOST/\1/#; s#=0.0.0.0:#=${HOST##*/}:#; /^UNIBUS_/p" \
		$HOST/etc/unibus/membershipd.env)
	mkdir -p $HOST/var/lib/unibus
	env "${settings[@]}" $HOST/usr/local/bin/membershipd serve </dev/null >$HOST/log 2>&1 &
	echo $! >$HOST/pid ;;
esac
`

// installedDaemon is the membershipd on a fake host's PATH. It connects to the host's address in place of 127.0.0.1.
const installedDaemon = `#!/bin/bash
exec $HOST/usr/local/bin/membershipd "${@/127.0.0.1/${HOST##*/}}"
`

// fakeMake stands in for the two slow targets. "build" provides the daemon that the test has built, and a chaos
// command whose gate passes only that daemon, and only after "gate" has run.
const fakeMake = `#!/bin/bash
set -e
[[ $1 == -C ]] || exit 2
cd "$2"
case $3 in
build) mkdir bin && cp "$BUILT_DAEMON" bin/membershipd && cp ~/bin/fake-chaos bin/chaos ;;
gate) ln -s membershipd bin/chaos.tested ;;
*) exit 2 ;;
esac
`

// TestInstallGuide follows docs/install.md from an empty home directory to the first published message. The scripts,
// the certificates, the daemons and the nats command are real. The hosts, systemd, make and the gate are fakes; the
// scenario deploy-rehearsal runs the same scripts on hosts with sshd and systemd.
func TestInstallGuide(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	d := newDesk(t, "")
	nats, err := guide.NATSCommand()
	if errors.Is(err, guide.ErrNoModule) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	daemon, err := program.Resolve(t.Context(), string(cluster.Membershipd), program.Options{})
	if err != nil {
		t.Fatal(err)
	}

	hosts := []string{"127.0.0.5", "127.0.0.6", "127.0.0.7"}
	ports := freePorts(t, hosts, 3)
	page, err := guide.Read("../../../docs/install.md", "Start a new cluster without all nodes")
	if err != nil {
		t.Fatal(err)
	}
	page, err = page.Replace("192.0.2.1", hosts[0], "192.0.2.2", hosts[1], "192.0.2.3", hosts[2],
		":4222", ":"+ports[0], ":8080", ":"+ports[2])
	if err != nil {
		t.Fatal(err)
	}
	edits := page.Block("ini") + fmt.Sprintf("CLIENT_PORT=%s\nROUTE_PORT=%s\nHTTP_PORT=%s\n", ports[0], ports[1], ports[2])
	d.write(d.nodes, editNodes(t, d.read("nodes.env"), edits), 0o600)
	d.write(filepath.Join(d.dir, "bin", "editor"), fmt.Sprintf("#!/bin/sh\ncp %q \"$1\"\n", d.nodes), 0o755)
	d.write(filepath.Join(d.dir, "bin", "make"), fakeMake, 0o755)
	d.write(filepath.Join(d.dir, "bin", "fake-chaos"), fakeChaos, 0o755)
	d.hostRealDaemons(hosts)

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, err := page.Follow(ctx, d.cloneScripts(), []string{"HOME=" + d.dir, "EDITOR=editor", "NATS_TIMEOUT=20s",
		"PATH=" + filepath.Join(d.dir, "bin") + ":" + filepath.Dir(nats) + ":" + os.Getenv("PATH"),
		"BUILT_DAEMON=" + daemon.Path})
	t.Log("\n" + out)
	if err != nil {
		t.Error(err)
	}
}

// freePorts returns n different ports that are free on all hosts.
func freePorts(t *testing.T, hosts []string, n int) []string {
	t.Helper()
	var ports []string
	for range n {
		listeners, port := listenOnAll(t, hosts)
		ports = append(ports, port)
		for _, l := range listeners {
			defer func() { _ = l.Close() }() // held until all ports are chosen
		}
	}
	return ports
}

// settingName matches the start of a line in nodes.env, up to the value.
var settingName = regexp.MustCompile(`^(\w+=|NODE \w+ )`)

// editNodes replaces the lines of the nodes.env template with the lines in edits that set the same names.
func editNodes(t *testing.T, template, edits string) string {
	t.Helper()
	for line := range strings.Lines(edits) {
		name := settingName.FindString(line)
		old := regexp.MustCompile(`(?m)^` + name + `.*\n`)
		if name == "" || !old.MatchString(template) {
			t.Fatalf("nodes.env has no line like %q", line)
		}
		template = old.ReplaceAllLiteralString(template, line)
	}
	return template
}

// cloneScripts copies the scripts and the manual into a new tree, in which the page's commands can create bin.
func (d desk) cloneScripts() string {
	d.t.Helper()
	clone := filepath.Join(d.dir, "clone")
	for _, pattern := range []string{"sut/deploy/cluster/*.*", "docs/*.md", "SECURITY.md"} {
		files, err := filepath.Glob("../../../" + pattern)
		if err != nil {
			d.t.Fatal(err)
		}
		for _, file := range files {
			d.write(filepath.Join(clone, filepath.Dir(pattern), filepath.Base(file)), d.read(file), 0o755)
		}
	}
	return clone
}

// hostRealDaemons sets up empty fake hosts that run the daemon that is installed on them, until the test ends.
func (d desk) hostRealDaemons(hosts []string) {
	d.t.Helper()
	// Under plain 'go test' the daemon's server lacks fixes, and the scripts check the settings for all addresses.
	ssh := strings.Replace(fmt.Sprintf(fakeSSH, d.dir), "export ", "export "+launch.TestCluster+" ", 1)
	d.write(filepath.Join(d.dir, "bin", "ssh"), ssh, 0o755)
	for name, script := range hostPrograms {
		d.write(filepath.Join(d.dir, "hostbin", name), "#!/bin/bash\n"+script+"\n", 0o755)
	}
	d.write(filepath.Join(d.dir, "hostbin", "systemctl"), runDaemon, 0o755)
	d.write(filepath.Join(d.dir, "hostbin", "membershipd"), installedDaemon, 0o755)
	for _, address := range hosts {
		host := filepath.Join(d.dir, "hosts", address)
		d.write(filepath.Join(host, "etc/systemd/system/any"), "", 0o600)
		d.write(filepath.Join(host, "run/any"), "", 0o600)
		d.t.Cleanup(func() { d.killDaemon(host) })
	}
}

// killDaemon kills the daemon of a fake host, and waits until it can no longer write to the host's folder.
func (d desk) killDaemon(host string) {
	if d.t.Failed() {
		d.t.Logf("the log of %s:\n%s", filepath.Base(host), d.read(filepath.Join(host, "log")))
	}
	pid, err := strconv.Atoi(strings.TrimSpace(d.read(filepath.Join(host, "pid"))))
	if err != nil {
		return // the daemon was never started
	}
	exited := func() bool {
		program, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty for a zombie
		return !strings.HasPrefix(string(program), host)
	}
	if exited() {
		return
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		d.t.Errorf("kill the daemon of %s: %v", host, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if !await.Until(ctx, 20*time.Millisecond, exited) {
		d.t.Errorf("the daemon of %s still runs", host)
	}
}
