package app

import (
	"cmp"
	"context"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// host is where instances run.
type host interface {
	// harnessIP is the address at which they reach the tap.
	harnessIP() string
	// healthURL is that of a command, as the harness reaches it.
	healthURL(command) string
	start(ctx context.Context, c command, out *output) (process, error)
}

// process is a started instance.
type process interface {
	// signal takes SIGKILL, cluster.SIGSTOP and cluster.SIGCONT.
	signal(syscall.Signal)
	exited() <-chan struct{}
	// stop ends what is left with SIGTERM, and after the grace with SIGKILL. It returns when the output
	// is read.
	stop(grace time.Duration) exit
}

// exit is how a process has ended.
type exit struct {
	code   int // 128+n for signal n
	text   string
	forced bool // SIGTERM was not enough
}

// command is a Spec for one instance: it has that name, and its variables are replaced.
type command struct {
	Spec
	environ []string
	roots   []byte // for the file that [trusting] names; nil for none
}

// trusting are the variables by which the nats command, Go, OpenSSL and Node find authorities.
func trusting(file string) []string {
	return []string{"NATS_CA=" + file, "SSL_CERT_FILE=" + file, "NODE_EXTRA_CA_CERTS=" + file}
}

// urls leads an application to the tap, and a driver to the nodes.
func (in *instance) urls() (string, error) {
	if in.line != nil {
		return in.line.URL()
	}
	var urls []string
	for _, n := range in.nodes() {
		urls = append(urls, "nats://"+n.Addr)
	}
	return strings.Join(urls, ","), nil
}

func variableName(name string) string {
	return strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(name))
}

func (in *instance) command() (command, error) {
	if in.spec.Service != "" {
		return command{}, nil
	}
	urls, err := in.urls()
	if err != nil {
		return command{}, err
	}
	pairs, nodes := []string{"${NATS_URL}", urls, "${INSTANCE}", strconv.Itoa(in.number)}, in.nodes()
	for i, url := range strings.Split(urls, ",")[:len(nodes)] {
		host, port, _ := net.SplitHostPort(strings.TrimPrefix(url, "nats://"))
		node := variableName(nodes[i].Name)
		pairs = append(pairs, "${NATS_HOST_"+node+"}", host, "${NATS_PORT_"+node+"}", port, "${NATS_URL_"+node+"}", url)
	}
	pairs = append(pairs, in.guest.ports...)
	expand := strings.NewReplacer(pairs...).Replace
	c := command{Spec: in.spec, roots: in.guest.roots}
	c.Name, c.Health, c.Args = in.name, expand(c.Health), nil
	c.Run = strings.NewReplacer(pairs[2:]...).Replace(c.Run) // the shell has NATS_URL, which env may replace
	for _, arg := range in.spec.Args {
		c.Args = append(c.Args, expand(arg))
	}
	env := map[string]string{"NATS_URL": urls}
	maps.Copy(env, c.Env)
	if g := in.guest; g.wrappers != "" {
		env["PATH"] = g.wrappers + string(os.PathListSeparator) + cmp.Or(env["PATH"], os.Getenv("PATH"))
		c.environ = slices.Clone(g.composeEnv)
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		c.environ = append(c.environ, name+"="+expand(env[name]))
	}
	if in.line == nil {
		c.environ = append(c.environ, in.guest.drivers.environ()...)
	}
	return c, nil
}
