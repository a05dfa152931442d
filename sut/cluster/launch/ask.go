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

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/loopback"
)

var errRefused = errors.New("refuses the configuration")

// AskServers runs 'nats-server -t' for each node that has a user's configuration, unless its server is
// the release that package natsconf has asked. server is that of nodes which name none. The log tells
// of builds, and of a server that cannot run on this machine.
func AskServers(ctx context.Context, spec cluster.Spec, server string, log io.Writer) error {
	builds := map[string]cluster.Build{natsconf.Release: {}, string(cluster.Membershipd): {}} // empty: not asked
	for _, n := range spec.Layout().Nodes() {
		name := strings.TrimPrefix(cmp.Or(n.Build, server), string(cluster.NATSServer)+"@")
		if c := spec.ConfigOf(n.ID); c == nil || len(c.Settings)+len(c.Gateway)+len(c.Leafnodes) == 0 {
			continue
		}
		var err error
		if _, ok := builds[name]; !ok {
			builds[name], err = program.Server(ctx, name, program.Options{Log: log})
		}
		if spec.Build = builds[name]; err == nil && spec.Build.Path != "" {
			err = ask(ctx, spec, n.ID)
		}
		if errors.Is(err, errRefused) || ctx.Err() != nil {
			return cmp.Or(context.Cause(ctx), err)
		} else if err != nil && log != nil {
			_, _ = fmt.Fprintf(log, "note: %s has not checked the configuration of %s: %v\n", name, n.ID, err)
		}
	}
	return nil
}

// noise matches the warnings of 'nats-server -t', and places in a file that the user never sees.
var noise = regexp.MustCompile(`(?m)^.*invalid use of field.*\n?|^.*nats\.conf:\d+:\d+: |^nats-server: `)

func ask(ctx context.Context, spec cluster.Spec, id cluster.NodeID) error {
	dir, err := os.MkdirTemp("", "natsconf-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	args, err := writeSample(spec, id, dir)
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, spec.Build.Path, append(args, "-t")...).CombinedOutput()
	if !errors.As(err, new(*exec.ExitError)) {
		return err
	}
	if why := strings.TrimSpace(noise.ReplaceAllString(string(out), "")); why != "" {
		return fmt.Errorf("%s %w of %s: %s", spec.Build, errRefused, id, strings.ReplaceAll(why, "\n", "; "))
	}
	return nil
}

// writeSample writes the files of a node that is never started, and returns its arguments.
func writeSample(spec cluster.Spec, id cluster.NodeID, dir string) ([]string, error) {
	key, noKey := nkeys.Encode(nkeys.PrefixByteUser, bytes.Repeat([]byte{1}, 32)) // servers refuse one of zeros
	secrets, err := NewCredentials(spec)
	if err := cmp.Or(noKey, err); err != nil {
		return nil, err
	}
	n := Node{ID: id, Spec: spec, DataDir: dir, ConfDir: dir, Password: secrets.Password,
		Addr: Wire(spec.Layout(), id, Hosts(func(id cluster.NodeID) string { return string(id) + ".invalid" }))}
	n.Spec.AdminKey, n.Addr.Monitor = string(key), loopback.Host+":8222"
	if n.TLS, err = secrets.Issue(id, []string{loopback.Host}); err != nil {
		return nil, err
	}
	command, err := Render(n)
	for _, f := range command.Files {
		err = errors.Join(err, os.WriteFile(f.Path, f.Content, 0o600))
	}
	return command.Args, err
}
