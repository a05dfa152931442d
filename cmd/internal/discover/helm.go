package discover

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file recognises files that install NATS with Helm. Only Helm can render a chart's values, so the report
// tells the user which command to pipe into 'chaos init --from -'.

const (
	thenInit     = " | chaos init --from -'"
	renderValues = "save them as values.yaml, and run 'helm template nats nats/nats -f values.yaml" + thenInit
)

var (
	// helmWord is a cheap test for files that are worth decoding.
	helmWord = regexp.MustCompile(`HelmRelease|OCIRepository|helmCharts|\bchart["']? *:`)
	// natsChart matches a reference to the NATS chart or image, such as nats/nats, nats-1.2.3.tgz or nats:2.11.
	natsChart = regexp.MustCompile(`(^|/)nats(-[\d.]+\.tgz|[:@][^/]*)?/?$`)
	// chartPattern is a textual fallback for templates, Terraform, and tools that [installers] does not list.
	chartPattern = regexp.MustCompile(
		`(?m)^[ \t-]*(chart|chart_ref|remoteChart)[ \t]*[:=][ \t]*["']?(\S*/)?nats["']?[ \t]*(#.*)?$`)
	// valuesPattern matches what looks like the chart's values: a jetstream key below a top-level config or nats.
	valuesPattern = regexp.MustCompile(`(?m)^(config|nats):\n(?:(?:[ #].*)?\n)*? +jetstream:`)
)

// installers describes the tools that install charts. kind is the resource kind, or "" for any. keys lists the
// dotted paths that may name the chart. In advice, FILE and FOLDER stand for the document's path and directory.
var installers = []struct{ kind, keys, what, advice string }{
	{"HelmRelease", "spec.chart.spec.chart spec.chart.name spec.chartRef.name spec.releaseName metadata.name",
		"a Flux HelmRelease", renderValues},
	{"OCIRepository", "spec.url", "the source of a Flux HelmRelease", renderValues},
	{"Application", "spec.source.chart spec.sources.chart", "an Argo CD Application", renderValues},
	{"ApplicationSet", "spec.template.spec.source.chart spec.template.spec.sources.chart",
		"an Argo CD ApplicationSet", renderValues},
	{"HelmChart", "spec.chart", "a HelmChart", renderValues},
	{"", "helmCharts.name", "a Kustomization with a chart", "run 'kustomize build --enable-helm FOLDER" + thenInit},
	{"", "releases.chart", "a Helmfile", "run 'helmfile -f FILE template" + thenInit},
}

// helmNote returns the report note for a file that installs NATS with Helm or holds chart values, or "" for any
// other file.
func helmNote(doc document) string {
	if !bytes.Contains(doc.text, []byte("jetstream")) && !bytes.Contains(doc.text, []byte("nats")) {
		return ""
	}
	const noteFormat = "%s: %s for NATS, whose values are not read; %s"
	if dir, what := chartAround(doc.path); what != "" {
		return fmt.Sprintf(noteFormat, filepath.Join(dir, "Chart.yaml"), what,
			"run 'helm template --dependency-update "+dir+thenInit)
	}
	places := strings.NewReplacer("FILE", doc.path, "FOLDER", filepath.Dir(doc.path))
	var trees []cluster.Settings
	var parseErr error
	if helmWord.Match(doc.text) || filepath.Base(doc.path) == "Chart.yaml" { // unrelated files may be large
		trees, parseErr = decodeDocuments(doc.text)
	}
	for _, tree := range trees {
		for _, installer := range installers {
			if (installer.kind == "" || tree["kind"] == installer.kind) && namesNATS(tree, installer.keys) {
				return fmt.Sprintf(noteFormat, doc.path, installer.what, places.Replace(installer.advice))
			}
		}
	}
	switch {
	// Kubernetes manifests and Compose files have their own readers, and may name a chart in a label.
	case workloadPattern.Match(doc.text), composePattern.Match(doc.text):
	case chartPattern.Match(doc.text):
		return fmt.Sprintf(noteFormat, doc.path, "a Helm release", renderValues)
	case parseErr != nil && !bytes.Contains(doc.text, []byte("{{")): // a template need not be valid YAML
		return fmt.Sprintf("%s, which may install NATS with Helm: %v", doc.path, parseErr)
	case valuesPattern.Match(doc.text):
		return fmt.Sprintf("%s, if it has values for Helm: run 'helm template nats nats/nats -f %[1]s%s", doc.path, thenInit)
	}
	return ""
}

// chartAround looks for a chart that installs NATS in the file's directory or its parent. what describes the
// chart, and is "" if there is none.
func chartAround(file string) (dir, what string) {
	if file == standardInput {
		return "", ""
	}
	dir = filepath.Dir(file)
	if !isFile(filepath.Join(dir, "Chart.yaml")) {
		dir = filepath.Dir(dir)
	}
	has := func(name, keys string) bool {
		path := filepath.Join(dir, name)
		if !isFile(path) {
			return false
		}
		text, _ := spelling.ReadFile(path, maxFileBytes) // an unreadable file names no chart
		trees, _ := decodeDocuments(text)                // helmNote reports a broken Chart.yaml
		return slices.ContainsFunc(trees, func(tree cluster.Settings) bool { return namesNATS(tree, keys) })
	}
	switch {
	case !isFile(filepath.Join(dir, "Chart.yaml")):
	case has("Chart.yaml", "dependencies.name"), has("requirements.yaml", "dependencies.name"):
		return dir, "a wrapper chart"
	case has("Chart.yaml", "name"), has("values.yaml", "image image.repository nats.image nats.image.repository"):
		return dir, "a Helm chart"
	}
	return "", ""
}

// decodeDocuments decodes the YAML or JSON documents in text, including the items of a Kubernetes List. On an error,
// such as a document that is not a mapping, it also returns the documents decoded so far.
func decodeDocuments(text []byte) (trees []cluster.Settings, err error) {
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc struct {
			Items []cluster.Settings
			Rest  cluster.Settings `yaml:",inline"`
		}
		if err := decoder.Decode(&doc); errors.Is(err, io.EOF) {
			return trees, nil
		} else if err != nil {
			return trees, err
		}
		trees = append(append(trees, doc.Rest), doc.Items...)
	}
}

// namesNATS reports whether any of the space-separated dotted paths in keys names the NATS chart or image.
func namesNATS(tree cluster.Settings, keys string) bool {
	return slices.ContainsFunc(strings.Fields(keys), func(key string) bool {
		return slices.ContainsFunc(valuesAt(tree, strings.Split(key, ".")), natsChart.MatchString)
	})
}
