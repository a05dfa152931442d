package experiment_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
)

var update = flag.Bool("update", false, "rewrite the tables of keys in docs/chaos-yaml.md and docs/scripts.md")

const manualDir = "../../docs/"

// TestManualListsTheKeys compares the manual's tables of keys with the schema that 'chaos init --schema' prints.
func TestManualListsTheKeys(t *testing.T) {
	const (
		command = "go test ./scenarios/experiment -run TestManualListsTheKeys -update"
		begin   = "<!-- " + command + " -->\n| key | meaning | values | default |\n|---|---|---|---|\n"
		end     = "<!-- end of the table -->\n"
	)
	text, err := experiment.Schema()
	if err != nil {
		t.Fatal(err)
	}
	var file keySchema
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	tables := map[string]string{
		// The entries of 'apps' have the keys of 'app'.
		"chaos-yaml.md": file.rows("", "apps", "script"),
		// These three steps have the keys of 'streams', 'consumers' and 'buckets'.
		"scripts.md": file.Properties["script"].rows("", "stream", "consumer", "bucket"),
	}
	for name, want := range tables {
		page := readManualPage(t, name)
		before, rest, _ := strings.Cut(page, begin)
		got, after, found := strings.Cut(rest, end)
		switch {
		case !found:
			t.Errorf("docs/%s lacks the marks around its table of keys", name)
		case *update:
			if err := os.WriteFile(manualDir+name, []byte(before+begin+want+end+after), 0o644); err != nil {
				t.Error(err)
			}
		case got != want:
			t.Errorf("docs/%s differs from the schema: run '%s'", name, command)
		}
	}
}

// TestManualExamplesConform checks each YAML example in the manual against the schema. It does not call Read,
// because many examples are fragments, or name files that only the reader has.
func TestManualExamplesConform(t *testing.T) {
	yamlBlock := regexp.MustCompile("(?s)```yaml\n(.*?)```")
	for _, name := range []string{"chaos-yaml.md", "scripts.md", "test-your-app.md"} {
		examples := yamlBlock.FindAllStringSubmatch(readManualPage(t, name), -1)
		if len(examples) == 0 {
			t.Errorf("docs/%s has no YAML example", name)
		}
		for _, example := range examples {
			if !conforms(t, write(t, example[1])) {
				t.Errorf("the schema refuses this example in docs/%s:\n%s", name, example[1])
			}
		}
	}
}

func readManualPage(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile(manualDir + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// A keySchema holds the parts of a JSON schema that the tables show.
type keySchema struct {
	Description          string
	Enum                 []json.RawMessage
	AnyOf                []keySchema
	Items                *keySchema
	Properties           map[string]keySchema
	Required             []string
	AdditionalProperties json.RawMessage // false, or the schema of a map's values
}

// mappings returns the forms that the value, or each of its items, can take as a mapping with fixed keys.
func (s keySchema) mappings() []keySchema {
	if s.Properties != nil {
		return []keySchema{s}
	}
	if s.Items != nil {
		return s.Items.mappings()
	}
	var value keySchema
	if json.Unmarshal(s.AdditionalProperties, &value) == nil {
		return value.mappings()
	}
	var all []keySchema
	for _, alternative := range s.AnyOf {
		all = append(all, alternative.mappings()...)
	}
	return all
}

// rows returns a table row for each described key below s, in alphabetical order. It does not descend into the keys
// in opaque. It leaves out keys that only some forms have, such as the parameters of one fault.
func (s keySchema) rows(prefix string, opaque ...string) string {
	forms := s.mappings()
	if len(forms) == 0 {
		return ""
	}
	var rows strings.Builder
	for _, name := range slices.Sorted(maps.Keys(forms[0].Properties)) {
		key := forms[0].Properties[name]
		lacksKey := func(form keySchema) bool {
			_, ok := form.Properties[name]
			return !ok
		}
		if slices.ContainsFunc(forms, lacksKey) {
			continue
		}
		// The key that selects a form has a different description in each form.
		selectsForm := slices.ContainsFunc(forms, func(form keySchema) bool {
			return form.Properties[name].Description != key.Description
		})
		if selectsForm {
			key = keySchema{Description: fmt.Sprintf("selects the kind of entry; see 'chaos list --%s'",
				map[string]string{"do": "workloads", "fault": "faults"}[name])}
		}
		if key.Description != "" {
			rows.WriteString(key.row(prefix+name, slices.Contains(forms[0].Required, name)))
		}
		if !slices.Contains(opaque, name) {
			rows.WriteString(key.rows(prefix + name + "."))
		}
	}
	return rows.String()
}

var (
	quotedCode = regexp.MustCompile(`(^| )'([^']+)'`)
	bareCode   = regexp.MustCompile(`\$\{\w+\}|\$JS\S+|\[-js.*\]|POST http\S+|SERVICE\[\S+\]`)
)

func (s keySchema) row(path string, required bool) string {
	text := bareCode.ReplaceAllString(quotedCode.ReplaceAllString(s.Description, "$1`$2`"), "`$0`")
	meaning, byDefault, _ := strings.Cut(text, "; default: ")
	if required {
		byDefault = "required"
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", path, meaning, s.values(), byDefault)
}

// values lists the words that a key accepts. It is empty for a range of numbers, which the description gives.
func (s keySchema) values() string {
	var words []string
	for _, value := range s.Enum {
		words = append(words, "`"+strings.Trim(string(value), `"`)+"`")
	}
	if slices.Contains(words, "`1`") {
		return ""
	}
	return strings.Join(slices.Compact(words), ", ")
}
