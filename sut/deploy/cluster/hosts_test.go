package cluster_test

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// site is a desk with three pretended hosts. Each host is a folder. An ssh in PATH runs the
// commands of the scripts there, and an HTTP server answers for the daemons.
type site struct {
	desk
	hosts []string
}

// fakeSSH runs a command on a pretended host. The file "fault" of a host has two lines: a pattern,
// and what to do when a command matches it.
const fakeSSH = `#!/bin/bash
while [[ $1 == -* ]]; do shift 2; done
export HOST=%[1]s/hosts/${1#*@} PATH=%[1]s/hostbin:$PATH
shift
inside() { sed "s#/\(var/lib\|run\|etc\|opt\|usr/local\)/#$HOST/\1/#g"; }
command=$(inside <<<"$*") script=
if [[ $command == *"bash -s"* ]]; then script=$(inside); fi
if [[ -e $HOST/fault && ! -e $HOST/dead ]]; then
	{ read -r pattern; read -r what; } <$HOST/fault
	if [[ "$command $script" == *$pattern* ]]; then
		case $what in
		fail) echo "a fault" >&2; exit 1 ;;
		die) touch $HOST/dead; rm -f $HOST/active ;;
		hang) touch $HOST/hangs; sleep 600 ;;
		esac
	fi
fi
if [[ -e $HOST/dead ]]; then echo "ssh: connect to host: Connection timed out" >&2; exit 255; fi
if [[ -n $script ]]; then exec bash -c "$command" <<<"$script"; fi
exec bash -c "$command"
`

// hostPrograms are those that would need root or systemd.
var hostPrograms = map[string]string{
	// The file "active" holds "old" if the unit of release 5da7d72 runs the daemon.
	"systemctl": `echo "$*" >>$HOST/systemctl.log
[[ $* == *" membershipd-cluster.service" ]] && unit=old || unit=
runs() { test -e $HOST/active && [[ $(<$HOST/active) == "$unit" ]]; }
start() {
	if test -e $HOST/active; then runs || touch $HOST/second-daemon; return; fi
	echo $unit >$HOST/active
	binary=$HOST/opt/unibus/current/membershipd
	if test -e $binary && ! test -e $HOST/pinned; then sha256sum <$binary | cut -c-64 >$HOST/digest; fi
}
if [[ $unit && ! -e $HOST/etc/systemd/system/membershipd-cluster.service ]]; then exit 5; fi
if [[ -e $HOST/fails && "$*" == $(<$HOST/fails) ]]; then echo "a fault" >&2; exit 1; fi
case " $* " in
*" membershipd-backup.timer "*) ;;
*" is-active "*) runs && { [[ $2 == --quiet ]] || echo active; } ;;
*" stop "*) if runs; then rm $HOST/active; fi ;;
*" disable "*) rm -f $HOST/enabled$unit; if runs; then rm $HOST/active; fi ;;
*" restart "*) if runs; then rm $HOST/active; fi; start; rm -f $HOST/unhealthy ;;
*" enable "*) touch $HOST/enabled$unit; if [[ $* == *--now* ]]; then start; fi ;;
*" start "*) start ;;
*" reload "*) runs ;;
esac`,
	"install": `args=()
while (($#)); do case $1 in -o | -g) shift ;; *) args+=("$1") ;; esac; shift; done
exec /usr/bin/install "${args[@]}"`,
	"membershipd": `echo "membershipd $*"`,
	"sudo":        `shift; exec "$@"`, "chown": "", "sync": "", "logger": "", "getent": "",
}

func newSite(t *testing.T) site {
	t.Helper()
	needScripts(t)
	s := site{hosts: []string{"127.0.0.2", "127.0.0.3", "127.0.0.4"}}
	listeners, port := listenOnAll(t, s.hosts)
	nodes := strings.Replace(filled, "HTTP_PORT=8080", "HTTP_PORT="+port, 1)
	nodes = strings.Replace(nodes, "HTTP_BIND=loopback", "HTTP_BIND=node", 1)
	nodes = nodes[:strings.Index(nodes, "\nNODE")+1]
	for i, h := range s.hosts {
		nodes += fmt.Sprintf("NODE n%d %s %s@%s\n", i+1, h, []string{"root", "root", "ops"}[i], h)
	}
	s.desk = newDesk(t, nodes)
	s.write(filepath.Join(s.dir, "bin", "ssh"), fmt.Sprintf(fakeSSH, s.dir), 0o755)
	for name, script := range hostPrograms {
		s.write(filepath.Join(s.dir, "hostbin", name), "#!/bin/bash\n"+script+"\n", 0o755)
	}
	for i, h := range s.hosts {
		s.write(s.at(i, "var/lib/unibus/data/jetstream"), "old store of "+h, 0o600)
		s.write(s.at(i, "var/lib/unibus/data/node.json"), h, 0o600)
		s.write(s.at(i, "run/any"), "", 0o600)
		s.write(s.at(i, "active"), "", 0o600)
		server := &http.Server{Handler: s.daemon(i)}
		go func() { _ = server.Serve(listeners[i]) }()
		t.Cleanup(func() { _ = server.Close() })
	}
	return s
}

// listenOnAll listens on the same port of every address.
func listenOnAll(t *testing.T, addresses []string) ([]net.Listener, string) {
	t.Helper()
	for range 20 {
		port, all := "0", []net.Listener{}
		for _, a := range addresses {
			l, err := net.Listen("tcp", net.JoinHostPort(a, port))
			if err != nil {
				break
			}
			all = append(all, l)
			_, port, _ = net.SplitHostPort(l.Addr().String())
		}
		if len(all) == len(addresses) {
			return all, port
		}
		for _, l := range all {
			_ = l.Close()
		}
	}
	t.Fatal("no port is free on all of", addresses)
	return nil, ""
}

// daemon answers while the host is active. It is healthy while two hosts are.
func (s site) daemon(i int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		active := 0
		for j := range s.hosts {
			if s.has(j, "active") {
				active++
			}
		}
		switch {
		case !s.has(i, "active"):
			panic(http.ErrAbortHandler)
		case r.URL.Path == "/statusz":
			_, _ = fmt.Fprintln(w, s.serials(i), s.read(s.at(i, "statusz"))) // the client checks what it gets
			if digest := strings.TrimSpace(s.read(s.at(i, "digest"))); digest != "" {
				_, _ = fmt.Fprintf(w, `"digest": "sha256:%s"`, digest)
			}
		case r.URL.Path == "/healthz" && s.read(s.at(i, "reasons")) != "":
			http.Error(w, s.nextReason(i), http.StatusServiceUnavailable)
		case r.URL.Path == "/healthz" && (active < 2 || s.has(i, "unhealthy")):
			http.Error(w, "no quorum", http.StatusServiceUnavailable)
		}
	})
}

// nextReason takes a line from the file "reasons" of a host. The line "n2 stops" stops n2.
func (s site) nextReason(i int) string {
	reason, rest, _ := strings.Cut(s.read(s.at(i, "reasons")), "\n")
	s.write(s.at(i, "reasons"), rest, 0o600)
	if reason == "n2 stops" {
		s.remove(1, "active")
	}
	return reason
}

// serials returns the serial numbers of the certificates on a host.
func (s site) serials(i int) string {
	var all []string
	certs := "etc/unibus/secrets/certs/"
	if s.runsOldUnit(i) {
		certs = "opt/unibus/secrets/certs/"
	}
	for _, kind := range []string{"route", "client"} {
		block, _ := pem.Decode([]byte(s.read(s.at(i, certs+kind+".crt"))))
		if block == nil {
			continue
		}
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, fmt.Sprintf("%x", c.SerialNumber))
		}
	}
	return strings.Join(all, " ")
}

// at returns the path of a file on a host.
func (s site) at(i int, path string) string { return filepath.Join(s.dir, "hosts", s.hosts[i], path) }

func (s site) has(i int, path string) bool {
	_, err := os.Stat(s.at(i, path))
	return !errors.Is(err, fs.ErrNotExist)
}

// fault makes a command fail, kill the host, or hang.
func (s site) fault(i int, pattern, what string) {
	s.write(s.at(i, "fault"), pattern+"\n"+what+"\n", 0o600)
}

func (s site) remove(i int, path string) {
	s.t.Helper()
	if err := os.Remove(s.at(i, path)); err != nil {
		s.t.Fatal(err)
	}
}

// running returns the nodes whose daemon runs.
func (s site) running() string {
	var up []string
	for i := range s.hosts {
		if s.has(i, "active") {
			up = append(up, fmt.Sprintf("n%d", i+1))
		}
	}
	return strings.Join(up, " ")
}

var stopsDaemon = regexp.MustCompile(`(stop|restart|kill|disable) .*membershipd(-cluster)?\.service`)

// stopped tells whether a daemon was ever stopped.
func (s site) stopped(i int) bool {
	return stopsDaemon.MatchString(s.read(s.at(i, "systemctl.log")))
}

func (s site) store(i int) string { return s.read(s.at(i, "var/lib/unibus/data/jetstream")) }

func (s site) runsOldUnit(i int) bool { return strings.TrimSpace(s.read(s.at(i, "active"))) == "old" }
