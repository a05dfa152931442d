package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/cmd/membershipd/internal/dev"
)

// This file has the text that 'membershipd dev' prints for a person. That command runs a local three-node cluster, and
// on SIGUSR1 restarts the nodes that have ended.

// devGuide is printed when the cluster is first ready. Only commands are indented. They have no trailing comments,
// which an interactive zsh would treat as arguments. Without --no-context, the user's selected nats context would
// override NATS_URL and send the commands to another cluster.
const devGuide = `Three nodes are ready. Their data and logs are in {dir}

{nodes}
If you lack the nats command, install it into ~/go/bin, which must be on your PATH:

  go install github.com/nats-io/natscli/nats@v0.5.1

In another terminal, log in as the administrator, publish a message, and read it back:

{unset}  export NATS_URL={urls}
  export NATS_NKEY={key}
  export UNIBUS_SERVER="$NATS_URL" UNIBUS_NKEY_FILE="$NATS_NKEY"
  nats --no-context stream add ORDERS --subjects 'orders.*' --replicas 3 --defaults
  nats --no-context pub --jetstream orders.new hello
  nats --no-context stream get ORDERS --last-for orders.new
  {membershipd} status

Kill n1, let the others elect leaders, and publish again:

  kill -KILL {n1}; sleep 2
  nats --no-context pub --jetstream orders.new 'still here'

Bring n1 back:

  kill -USR1 {starter}

Ctrl-C stops the nodes and {fate} their data.
`

// devText returns the human-readable output for an event.
func devText(e dev.Event, program string, getenv func(string) string) string {
	switch e.Kind {
	case dev.Waiting:
		return fmt.Sprintf("Waiting for %s: %s\n", e.Node, e.Why)
	case dev.Ready:
		return fillDevGuide(e, program, getenv)
	case dev.Exited:
		return fmt.Sprintf("\n%s has ended (%s). To bring it back: kill -USR1 %d\n", e.Node, e.Why, e.PID)
	case dev.Restored:
		return "\nAll nodes are ready again.\n" + devNodes(e.Nodes)
	}
	// The remaining kind of event is the end of the whole cluster.
	if e.Temporary {
		return "\nThe nodes have stopped, and their data are removed.\n"
	}
	return "\nThe nodes have stopped. Their data stay in " + e.DataDir + "\n"
}

func fillDevGuide(e dev.Event, program string, getenv func(string) string) string {
	var urls []string
	for _, n := range e.Nodes {
		urls = append(urls, n.URL)
	}
	fate := "keeps"
	if e.Temporary {
		fate = "removes"
	}
	return strings.NewReplacer(
		"{dir}", e.DataDir,
		"{nodes}", devNodes(e.Nodes),
		"{unset}", unsetOtherLogins(getenv),
		"{urls}", strings.Join(urls, ","),
		"{key}", shellWord(e.NkeyFile),
		"{membershipd}", commandFor(program),
		"{n1}", strconv.Itoa(e.Nodes[0].PID),
		"{starter}", strconv.Itoa(e.PID), // the 'membershipd dev' process itself
		"{fate}", fate,
	).Replace(devGuide)
}

func devNodes(nodes []dev.Node) string {
	var rows strings.Builder
	for _, n := range nodes {
		fmt.Fprintf(&rows, "%s  %s  %s/healthz  pid %d\n", n.Name, n.URL, n.HTTP, n.PID)
	}
	return rows.String()
}

// unsetOtherLogins returns a shell line that unsets the credential and connection variables that the user has set
// for another cluster, or "" if none are set.
func unsetOtherLogins(getenv func(string) string) string {
	names := []string{"NATS_USER", "NATS_PASSWORD", "NATS_TOKEN", "NATS_CREDS", "NATS_JWT", "NATS_SEED",
		"NATS_CA", "NATS_CERT", "NATS_KEY", "NATS_SOCKS_PROXY"}
	for _, flag := range clientTLSFlags {
		names = append(names, variableOf(flag))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return getenv(name) == "" })
	if len(names) == 0 {
		return ""
	}
	return "  unset " + strings.Join(names, " ") + "\n"
}

// commandFor returns the shell command that runs program: "membershipd" if PATH resolves to it, or else its quoted
// path.
func commandFor(program string) string {
	const short = "membershipd"
	found, _ := exec.LookPath(short) // after any error, SameFile is false
	onPath, _ := os.Stat(found)
	if self, _ := os.Stat(program); os.SameFile(self, onPath) {
		return short
	}
	return shellWord(program)
}

var plainWord = regexp.MustCompile(`^[\w./-]+$`)

// shellWord quotes text for a POSIX shell if necessary.
func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
