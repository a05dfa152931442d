//go:build long

package cluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// restartDaemon is like runDaemon, but also stops and restarts the daemon. It appends to the file "starts" the
// addresses on which the daemon was to serve clients and HTTP.
const restartDaemon = `#!/bin/bash
stop() {
	test -e $HOST/pid || return 0
	kill $(<$HOST/pid)
	while grep -qs serve /proc/$(<$HOST/pid)/cmdline; do sleep 0.1; done
	rm $HOST/pid
}
start() {
	test -e $HOST/pid && return
	more=$(sed -n 's/^EnvironmentFile=//p' $HOST/etc/systemd/system/membershipd.service.d/*.conf 2>/dev/null)
	for port in CLIENT HTTP; do
		cat $HOST/etc/unibus/membershipd.env $more | grep ^UNIBUS_${port}_LISTEN | tail -n 1 | grep -oE '[0-9.]+:'
	done | xargs >>$HOST/starts
	mapfile -t settings < <(sed -nE "s#=/(etc|var)/#=$HOST/\1/#; s#=(0.0.0.0|127.0.0.1):#=${HOST##*/}:#; /^UNIBUS_/p" \
		$HOST/etc/unibus/membershipd.env $more)
	mkdir -p $HOST/var/lib/unibus
	env "${settings[@]}" setsid $HOST/usr/local/bin/membershipd serve </dev/null >>$HOST/log 2>&1 &
	echo $! >$HOST/pid
}
case " $* " in
*" membershipd-backup.timer "*) ;;
*" membershipd-cluster.service "*) exit 5 ;;
*" is-active "*) test -e $HOST/pid ;;
*" stop "* | *" disable "*) stop ;;
*" restart "*) stop; start ;;
*" start "* | *" enable "*"--now "*) start ;;
esac
`

// TestRestoreOfFilesKeepsRevocations restores real daemons. The first run fails after it has exchanged the stores.
func TestRestoreOfFilesKeepsRevocations(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	daemon, err := program.Resolve(t.Context(), string(cluster.Membershipd), program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := site{hosts: []string{"127.0.0.8", "127.0.0.9", "127.0.0.10"}}
	ports := freePorts(t, s.hosts, 3)
	nodes := fmt.Sprintf("CLUSTER_NAME=demo\nROUTE_NETWORK=private\nCLIENT_PORT=%s\nROUTE_PORT=%s\nHTTP_PORT=%s\n"+
		"HTTP_BIND=node\nREPLICAS=3\nSYNC=always\nMAX_STORE=1G\n", ports[0], ports[1], ports[2])
	for i, h := range s.hosts {
		nodes += fmt.Sprintf("NODE n%d %s root@%[2]s\n", i+1, h)
	}
	s.desk = newDesk(t, nodes)
	s.hostRealDaemons(s.hosts)
	s.write(filepath.Join(s.dir, "hostbin", "systemctl"), restartDaemon, 0o755)
	s.makeCerts()
	adminKey := filepath.Join(s.dir, "admin.nk")
	command := func(args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), daemon.Path, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("membershipd %q: %v: %s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	admin := func(line string) string {
		t.Helper()
		return command(append(strings.Fields(line), "--nkey-file", adminKey, "--server", "tls://"+s.hosts[0]+":"+ports[0],
			"--ca", filepath.Join(s.certs, "client-trust.crt"))...)
	}
	newKey := func(name string) string { return command("key", "new", filepath.Join(s.dir, name+".nk")) }
	command("user", "add", "rosa", "--role", "admin", "--nkey", newKey("admin"), "--store", "seed", "--seed-file",
		filepath.Join(s.certs, "first-admins.json"))
	s.must("deploy-cluster.sh", "install", "--nodes", s.nodes, "--secrets", s.certs, "--binary", daemon.Path,
		"--without-proof", "a test of the script", "--yes")
	start := []string{"start", "--nodes", s.nodes, "--yes"}
	s.must("deploy-cluster.sh", start...)

	bobKey := newKey("bob")
	admin("user add bob --role member --nkey " + bobKey)
	admin("user add eve --role member --nkey " + newKey("eve"))
	admin("room create desk --owner rosa --subject desk.>")
	admin("room grant desk eve --level member")
	saved := admin("export")
	s.must("backup-cluster.sh", s.backupArgs("--wait", "120")...)
	admin("room revoke desk eve")
	admin("user delete bob")
	admin("user add robert --role member --nkey " + bobKey)
	current := admin("export")

	restore := append(s.restoreArgs(), "--wait", "120")
	s.remove(0, "starts")
	s.fault(0, "admin apply", "fail")
	if out, code := s.run("backup-cluster.sh", restore...); code == 0 || !strings.Contains(out, "only on loopback") {
		t.Fatalf("a restore that cannot apply the access data ends with %d:\n%s", code, out)
	}
	s.remove(0, "fault")
	t.Log(s.must("backup-cluster.sh", restore...))
	if got := admin("export"); got != current {
		t.Errorf("after the restore the cluster has\n%s\nwant\n%s", got, current)
	}
	const closed, open = "127.0.0.1: 127.0.0.1:\n", "0.0.0.0: 127.0.0.8:\n"
	if got, want := s.read(s.at(0, "starts")), closed+closed+open; got != want {
		t.Errorf("n1 listened on %q, want %q", got, want)
	}

	s.must("deploy-cluster.sh", "stop", "--nodes", s.nodes, "--yes")
	if out, code := s.run("backup-cluster.sh", restore...); code == 0 || !strings.Contains(out, "--old-access") {
		t.Fatalf("a restore of a stopped cluster ends with %d:\n%s", code, out)
	}

	// A new cluster lacks the backup's users, but has not deleted them.
	for i := range s.hosts {
		if err := os.RemoveAll(s.at(i, "var/lib/unibus/data")); err != nil {
			t.Fatal(err)
		}
	}
	s.must("deploy-cluster.sh", start...)
	s.must("backup-cluster.sh", restore...)
	if got := admin("export"); got != saved {
		t.Errorf("after a restore into a new cluster it has\n%s\nwant\n%s", got, saved)
	}
}
