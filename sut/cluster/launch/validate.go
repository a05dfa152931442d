package launch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/program"
)

var errConfigRejected = errors.New("refuses the configuration")

// AskServers has each node's own nats-server binary validate the node's configuration, by running 'nats-server
// -t'. It skips nodes that have no user configuration, nodes that run membershipd, and nodes that run
// [natsconf.Release], whose code has already validated the configuration in this process. server names the build
// for nodes that do not name one.
//
// AskServers fails only if a server rejects its configuration or ctx ends. A server that cannot be built or run on
// this machine is noted in log, which also receives build progress and may be nil.
func AskServers(ctx context.Context, spec cluster.Spec, server string, log io.Writer) error {
	builds := map[string]cluster.Build{natsconf.Release: {}, string(cluster.Membershipd): {}} // no Path: skipped
	for _, n := range spec.Layout().Nodes() {
		name := strings.TrimPrefix(cmp.Or(n.Build, server), string(cluster.NATSServer)+"@")
		if c := spec.ConfigOf(n.ID); c == nil || len(c.Settings)+len(c.Gateway)+len(c.Leafnodes) == 0 {
			continue
		}
		var err error
		if _, ok := builds[name]; !ok {
			builds[name], err = program.Server(ctx, name, program.Options{Log: log})
		}
		spec.Build = builds[name]
		if err == nil && spec.Build.Path != "" {
			err = validateWithServer(ctx, spec, n.ID)
		}
		if errors.Is(err, errConfigRejected) || ctx.Err() != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if err != nil && log != nil {
			_, _ = fmt.Fprintf(log, "note: %s has not checked the configuration of %s: %v\n", name, n.ID, err)
		}
	}
	return nil
}

// irrelevantOutput matches the parts of the output of 'nats-server -t' that would not help the user: warnings, the
// program's name, and positions in the generated configuration file, which the user never sees.
var irrelevantOutput = regexp.MustCompile(`(?m)^.*invalid use of field.*\n?|^.*nats\.conf:\d+:\d+: |^nats-server: `)

// validateWithServer runs 'nats-server -t' on a node's generated configuration. The error wraps errConfigRejected if
// the server rejects the configuration.
func validateWithServer(ctx context.Context, spec cluster.Spec, id cluster.NodeID) error {
	dir, err := os.MkdirTemp("", "natsconf-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	args, err := writeSampleConfig(spec, id, dir)
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, spec.Build.Path, append(args, "-t")...).CombinedOutput()
	if !errors.As(err, new(*exec.ExitError)) {
		return err
	}
	if why := strings.TrimSpace(irrelevantOutput.ReplaceAllString(string(out), "")); why != "" {
		return fmt.Errorf("%s %w of %s: %s", spec.Build, errConfigRejected, id, strings.ReplaceAll(why, "\n", "; "))
	}
	return nil
}

// writeSampleConfig writes a node's files to dir and returns its command-line arguments. The node is never
// started, so its addresses and keys are placeholders.
func writeSampleConfig(spec cluster.Spec, id cluster.NodeID, dir string) ([]string, error) {
	key, err := nkeys.Encode(nkeys.PrefixByteUser, bytes.Repeat([]byte{1}, 32)) // servers reject an all-zero key
	if err != nil {
		return nil, err
	}
	secrets, err := NewCredentials(spec)
	if err != nil {
		return nil, err
	}
	n := Node{ID: id, Spec: spec, DataDir: dir, ConfDir: dir, Password: secrets.Password,
		Addr: Wire(spec.Layout(), id, Hosts(func(id cluster.NodeID) string { return string(id) + ".invalid" }))}
	n.Spec.AdminKey = string(key)
	n.Addr.Monitor = loopback.Host + ":8222"
	if n.TLS, err = secrets.Issue(id, []string{loopback.Host}); err != nil {
		return nil, err
	}
	command, err := Render(n)
	for _, f := range command.Files {
		err = errors.Join(err, os.WriteFile(f.Path, f.Content, 0o600))
	}
	return command.Args, err
}
