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

// This file defines how an instance (one replica of the user's application) is started on any backend, and builds its
// command line and environment. Applications connect through the tap, a proxy that records their NATS traffic.
// Drivers and other helper commands are also represented as instances, but have a nil in.tap and connect to the nodes
// directly.

// A host starts the instances that are not Compose services: [processHost] or [simulatedHost].
type host interface {
	// harnessIP returns the address at which instances reach the tap.
	harnessIP() string
	// healthURL returns the URL at which the harness reaches the command's health endpoint.
	healthURL(command) string
	start(ctx context.Context, c command, out *output) (process, error)
}

// A process is one execution of an instance: a [child], a [simulatedProcess] or a [service].
type process interface {
	// signal sends SIGKILL, cluster.SIGSTOP or cluster.SIGCONT.
	signal(syscall.Signal)
	exited() <-chan struct{}
	// stop sends SIGTERM to whatever is still running, and SIGKILL after grace. It returns once all
	// output has been read.
	stop(grace time.Duration) exit
}

// exit describes how a process ended.
type exit struct {
	code       int // signalExitBase or more if a signal ended it
	text       string
	neededKill bool // SIGTERM was not enough
}

// A command is a Spec resolved for one instance: Name is the instance's name, and variables are
// expanded.
type command struct {
	Spec
	environ []string
	rootCAs []byte // PEM for the file that [caEnv] names; nil without TLS
}

// caEnv returns the environment variables that make the nats CLI, Go, OpenSSL and Node.js trust the
// CAs in file.
func caEnv(file string) []string {
	return []string{"NATS_CA=" + file, "SSL_CERT_FILE=" + file, "NODE_EXTRA_CA_CERTS=" + file}
}

// urls returns the comma-separated NATS URLs: the tap's for an application, and the nodes' own for
// a driver or command.
func (in *instance) urls() (string, error) {
	if in.tap != nil {
		return in.tap.URL()
	}
	var urls []string
	for _, n := range in.nodes() {
		urls = append(urls, "nats://"+n.Addr)
	}
	return strings.Join(urls, ","), nil
}

// variableName turns a node name into part of an environment variable's name: "hub-1" gives "HUB_1".
func variableName(name string) string {
	return strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(name))
}

// command expands the instance's Spec and builds its environment. The result is empty for a Compose
// service, which Compose starts.
func (in *instance) command() (command, error) {
	if in.spec.Service != "" {
		return command{}, nil
	}
	urls, err := in.urls()
	if err != nil {
		return command{}, err
	}
	replacements := in.replacements(urls)
	expand := strings.NewReplacer(append([]string{"${NATS_URL}", urls}, replacements...)...).Replace
	c := command{Spec: in.spec, rootCAs: in.runner.rootCAs}
	c.Name = in.name
	c.Health = expand(c.Health)
	// In a command line the shell expands ${NATS_URL} itself, so that 'env' can override it.
	c.Run = strings.NewReplacer(replacements...).Replace(c.Run)
	c.Args = nil
	for _, arg := range in.spec.Args {
		c.Args = append(c.Args, expand(arg))
	}
	env := map[string]string{"NATS_URL": urls}
	maps.Copy(env, c.Env)
	// The wrapper scripts make docker and docker-compose act on the test's copy of the Compose project.
	if g := in.runner; g.wrapperDir != "" {
		env["PATH"] = g.wrapperDir + string(os.PathListSeparator) + cmp.Or(env["PATH"], os.Getenv("PATH"))
		c.environ = slices.Clone(g.composeEnv)
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		c.environ = append(c.environ, name+"="+expand(env[name]))
	}
	if in.tap == nil {
		c.environ = append(c.environ, in.runner.drivers.environ()...) // values that setup steps saved
	}
	return c, nil
}

// replacements returns the instance's variables other than ${NATS_URL}, alternating with their values as
// strings.NewReplacer takes them. urls is the result of [instance.urls]. Node n1, for example, adds ${NATS_HOST_N1},
// ${NATS_PORT_N1} and ${NATS_URL_N1}.
func (in *instance) replacements(urls string) []string {
	pairs := []string{"${INSTANCE}", strconv.Itoa(in.number)}
	nodes := in.nodes()
	for i, url := range strings.Split(urls, ",")[:len(nodes)] {
		host, port, _ := net.SplitHostPort(strings.TrimPrefix(url, "nats://"))
		node := variableName(nodes[i].Name)
		pairs = append(pairs, "${NATS_HOST_"+node+"}", host, "${NATS_PORT_"+node+"}", port, "${NATS_URL_"+node+"}", url)
	}
	return append(pairs, in.runner.portReplacements...)
}
