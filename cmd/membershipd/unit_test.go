package main

import (
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// assignments has the words of each key in a unit or an environment file, as in "[Service]User".
type assignments map[string][]string

func readDeployed(t *testing.T, name string) assignments {
	t.Helper()
	text, err := os.ReadFile("../../sut/deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	all, section := assignments{}, ""
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", " ")) {
		key, value, ok := strings.Cut(strings.TrimSpace(line), "=")
		switch {
		case key == "" || key[0] == '#':
		case key[0] == '[':
			section = key
		case !ok:
			t.Errorf("%s: %q sets nothing", name, key)
		case value == "": // resets a list
			delete(all, section+key)
		default:
			all[section+key] = append(all[section+key], strings.Fields(value)...)
		}
	}
	return all
}

// owns reports whether systemd makes a folder with the file for the unit's user. All others are read-only.
func (unit assignments) owns(file string) bool {
	return slices.ContainsFunc(unit["[Service]StateDirectory"], func(dir string) bool {
		return strings.HasPrefix(file+"/", path.Join("/var/lib", dir)+"/")
	})
}

// arguments parses the command line of a unit as this program does.
func (unit assignments) arguments(t *testing.T, command string) []string {
	t.Helper()
	line := unit["[Service]ExecStart"]
	if len(line) == 0 || line[0] != "membershipd" { // the package and the kit install it in different folders
		t.Fatalf("the unit of %s starts %q", command, line)
	}
	cmd, rest, err := newRoot(noEnv).Find(line[1:])
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	if err != nil || cmd.Name() != command {
		t.Fatalf("the unit of %s starts %q: %v", command, line, err)
	}
	return cmd.Flags().Args()
}

// The gate runs the tests of this package. Only the scenario deploy-rehearsal runs the units under systemd.
func TestUnitsCanRunTheDaemon(t *testing.T) {
	node, backup := readDeployed(t, "cluster/membershipd.service"), readDeployed(t, "cluster/membershipd-backup.service")
	env := readDeployed(t, "packages/membershipd.env")
	if args := node.arguments(t, "serve"); len(args) > 0 {
		t.Errorf("serve gets the arguments %q", args)
	}
	for _, file := range slices.Concat(env["UNIBUS_DATA_DIR"], env["UNIBUS_INTERNAL_ID_FILE"],
		node["[Service]WorkingDirectory"]) {
		if !node.owns(file) {
			t.Errorf("the node cannot write %s: it is in no StateDirectory", file)
		}
	}
	if args := backup.arguments(t, "backup"); len(args) == 0 || !backup.owns(args[0]) {
		t.Errorf("the backup cannot write to %q: it is in no StateDirectory", args)
	}
	for _, c := range []struct {
		unit               assignments
		key, word, without string
	}{
		{node, "[Service]EnvironmentFile", "/etc/unibus/membershipd.env", "the node has no settings"},
		{node, "[Service]User", "unibus", "the node does not own its keys"},
		{node, "[Service]Type", "exec", "a start waits for a notice, or hides its failure"},
		{node, "[Service]Restart", "always", "a node that exits stays down"},
		{node, "[Service]ExecReload", "-HUP", "a reload brings no new certificates"},
		{node, "[Service]RestrictAddressFamilies", "AF_INET", "the node cannot listen"},
		{node, "[Service]RestrictAddressFamilies", "AF_NETLINK", "the node cannot list its addresses"},
		{node, "[Unit]StartLimitIntervalSec", "0", "systemd gives the node up"},
		{node, "[Install]WantedBy", "multi-user.target", "a boot does not start the node"},
		{backup, "[Service]EnvironmentFile", "/etc/unibus/backup.env", "the backup has no options"},
		{backup, "[Service]User", "unibus", "the backup does not own the node's key"},
	} {
		if !slices.Contains(c.unit[c.key], c.word) {
			t.Errorf("%s lacks %s: %s", c.key, c.word, c.without)
		}
	}
}
