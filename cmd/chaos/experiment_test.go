//go:build long

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// ownConfig has what the simulation must carry over to its own machines: accounts, TLS and limits.
const ownConfig = `
port: 4222, server_name: prod-1
jetstream { store_dir: /var/lib/nats, max_file: 3GB, sync_interval: always }
accounts { SHOP { jetstream: enabled, users: [ { user: shop, password: secret } ] } }
tls { cert_file: /etc/nats/cert.pem, key_file: /etc/nats/key.pem }
`

func TestSimulatedExperiment(t *testing.T) {
	t.Parallel()
	program.NeedSimulation(t)
	dir := t.TempDir()
	write := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("nats.conf", ownConfig)
	options := newOptions()
	options.Backend, options.Procs, options.Out = inside.Name, 1, filepath.Join(dir, "proofs")
	var out, mistakes bytes.Buffer
	shop := write("shop.yaml", `
cluster: {config: nats.conf}
streams: [{name: ORDERS, subjects: [orders.>]}]
load: [{do: publish, to: ORDERS}]
faults: [{fault: power-failure, target: all}]
`)
	if err := runExperiment(t.Context(), shop, options, &out, &mistakes); err != nil {
		t.Errorf("%v\n%s%s", err, &mistakes, &out)
	}
	if _, err := os.Stat(filepath.Join(options.Out, "shop", "report.html")); err != nil {
		t.Errorf("the run has no report: %v", err)
	}
	search := exploreFlags{target: explore.Target{Experiment: shop}, out: filepath.Join(dir, "findings"),
		opts: explore.Options{Seed: 1, Runs: 2, Workers: 1}}
	out.Reset()
	if err := search.explore(t.Context(), &out); err != nil || !strings.Contains(out.String(), "2 runs") {
		t.Errorf("random faults: %v\n%s", err, &out)
	}
	out.Reset()
	project := write("project.yaml", "cluster: {size: 1}\ncompose: .\n")
	if err := runExperiment(t.Context(), project, options, &out, &mistakes); err == nil ||
		!strings.Contains(out.String(), "1 inconclusive") || !strings.Contains(out.String(), "Not checked: Your app") {
		t.Errorf("with a Compose project: %v\n%s", err, &out)
	}
	app := write("app.yaml", "app: {run: 'true'}\nfaults: [{fault: kill}]\n")
	if err := runExperiment(t.Context(), app, options, &out, &mistakes); err == nil ||
		!strings.Contains(mistakes.String(), "app.yaml:1: the simulation cannot run your application") {
		t.Errorf("with an application: %v", err)
	}
}
