package discover

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file is the last stage of 'chaos init'. It takes the Draft, which holds what was discovered about the user's
// setup, and fills in defaults, writes the experiment's YAML file, and builds the report that tells the user what was
// found, guessed or is left to do.

// Write writes the experiment file, validates it as a run would, and returns the report. Validation problems
// become to-do notes, not errors.
func (d *Draft) Write() (Report, error) {
	d.applyDefaults()
	sections := d.sections()
	// d.supportDir is the folder for the other generated files, such as secrets.env. It collects its write errors.
	if d.supportDir.err != nil {
		return Report{}, fmt.Errorf("write the files of the experiment: %w", d.supportDir.err)
	}
	if err := d.create(sections); err != nil {
		return Report{}, fmt.Errorf("write the experiment: %w", err)
	}
	if err := d.check(); err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			d.note(ToDo, "%s", line)
		}
	}
	// d.missingInputs lists what the user must add to the discovered files, such as a missing .env. It comes first,
	// because once the user edits the draft for another to-do, 'chaos init' no longer replaces it.
	if len(d.missingInputs) > 0 {
		again := Note{ToDo,
			"then run the same 'chaos init' again; it replaces the files that it wrote unless you edit them"}
		d.notes = slices.Concat(d.missingInputs, []Note{again}, d.notes)
	}
	slices.SortStableFunc(d.notes, func(a, b Note) int {
		return slices.Index(outcomes, a.Outcome) - slices.Index(outcomes, b.Outcome)
	})
	wd, _ := os.Getwd() // without it the paths stay absolute
	// To-do notes sort last, so the last note tells whether there are any.
	r := Report{Notes: d.notes, Wrote: []string{relativeTo(wd, d.path)}, Ready: d.notes[len(d.notes)-1].Outcome != ToDo}
	if d.supportDir.created {
		r.Wrote = append(r.Wrote, relativeTo(wd, d.supportDir.dir))
	}
	return r, nil
}

// create writes the experiment file. It fails instead of overwriting an existing file.
func (d *Draft) create(sections experiment.Yours) error {
	var b bytes.Buffer
	if err := experiment.Template(&b, sections); err != nil {
		return err
	}
	text := b.Bytes()
	if d.provisional { // a discovered file lacks something, so the next 'chaos init' may replace this file
		text = withProvisionalMark(text, d.supportDir.dir)
	}
	f, err := os.OpenFile(d.path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	d.written = true
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// check returns the reasons why a run would reject the experiment. It skips a draft that cannot be loaded until
// the user acts on the report, because its errors would only repeat the report.
func (d *Draft) check() error {
	if d.unloadable {
		return nil
	}
	f, err := experiment.Read(d.path)
	if err != nil || d.application.Compose == nil || d.Check == nil {
		return err
	}
	return d.Check(f) // the caller's further validation, for an experiment with Compose services
}

// applyDefaults fills in defaults for the cluster and the release, and adds a note for each thing that was not
// discovered.
func (d *Draft) applyDefaults() {
	if len(d.sites) == 0 {
		d.note(NotFound, "a NATS server in any Compose file, Kubernetes manifest or configuration file; "+
			"the test uses %d nodes with default settings", cluster.DefaultSize)
		d.sites = []*site{{servers: []*server{{}}}} // one cluster, of servers without any settings
		d.sites[0].growTo(cluster.DefaultSize)
	}
	for _, s := range d.servers() {
		if s.release == "" {
			s.release = cmp.Or(d.Server, program.LatestServer)
			d.note(Guessed, "the nats-server to test: %s; set 'cluster.server' to use another", s.release)
		}
	}
	if len(d.objects) == 0 {
		d.note(NotFound, "definitions of streams, consumers or buckets; to import them, use --from with a file or the "+
			"URL of a running cluster")
	}
	if !d.hasApps() {
		d.note(NotFound, "an application; to test yours, pass its command line with --app")
	}
}

func (d *Draft) hasApps() bool {
	return d.App != "" || d.application.Compose != nil || len(d.application.Apps) > 0
}

// sections renders the YAML fragments that replace the examples in the experiment template. It also writes secrets.env,
// if that file is needed.
func (d *Draft) sections() experiment.Yours {
	yours := experiment.Yours{App: d.App, Cluster: encodeKey("cluster", d.clusterSection())}
	if d.App == "" && d.hasApps() { // d.App is the command line from --app, which overrides discovered applications
		yours.Apps = encode(d.application) + d.application.suggestions
		yours.Unjudged = strings.Join(d.application.uncheckedServices, ", ")
	}
	if d.App != "" { // yours.App has only the command line, so a restart policy needs the long form of 'app'
		if policy := d.inheritPolicy("the application", d.restarts); policy != "" {
			yours.Apps = encodeKey("app", app{Run: d.App, Restart: policy})
		}
	}
	if objects := d.objectsSection(); len(objects.Streams) > 0 {
		yours.Objects = encode(objects)
	}
	loads := d.loads()
	if at := slices.IndexFunc(loads, func(l load) bool { return l.Do == "publish" }); at >= 0 {
		yours.Load = encodeKey("load", loads)
		yours.Stream = loads[at].To
	} else if len(loads) > 0 {
		// There are only buckets. The template's faults need a stream with traffic, which is CHAOS by default.
		yours.Load = encodeKey("load", append(loads, newLoad("publish", "CHAOS")))
	}
	var files []string
	// In 'env_file' later files take precedence, which is the reverse of the order in usedFiles.
	for _, file := range slices.Backward(d.secrets.usedFiles) {
		files = append(files, d.rel(file))
	}
	if d.secrets.newEnvFile != "" {
		files = append(files, d.rel(d.supportDir.writeSecret("secrets.env", d.secrets.newEnvFile)))
	}
	if len(files) > 0 {
		yours.Cluster = encodeKey("env_file", files) + "\n\n" + yours.Cluster
	}
	if d.supportDir.ignored != "" { // git was told to ignore some generated file
		d.note(Found, "secrets that the test needs; their copies in %s are ignored by git and readable only by you",
			d.supportDir.dir)
	}
	return yours
}

// encodeKey returns the YAML for "key: value".
func encodeKey[T any](key string, value T) string { return encode(map[string]T{key: value}) }

func encode(value any) string {
	var b strings.Builder
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	_ = e.Encode(value) // these types always encode
	return strings.TrimSuffix(b.String(), "\n")
}
