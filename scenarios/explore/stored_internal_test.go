package explore

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/scenarios/internal/plan"
)

func TestStoredPlanIsReadWhole(t *testing.T) {
	for _, release := range []string{"6e58a22c", "cb3bef2b", "531ec4e2", "77cd8d2a", "edd52e42"} {
		was := must(os.ReadFile("testdata/" + release + "/plan.json"))(t)
		p := must(plan.Parse(was))(t)
		if err := p.Check(); err != nil {
			t.Error(err)
		}
		wantWhole(t, was, must(p.JSON())(t))
	}
}

func TestStoredScriptIsReadWhole(t *testing.T) {
	for _, release := range []string{"77cd8d2a", "edd52e42"} {
		was := must(os.ReadFile("../experiment/testdata/" + release + "/script.json"))(t)
		wantWhole(t, was, must(must(plan.Parse(was))(t).JSON())(t))
	}
}

func TestStoredFindingIsReadWhole(t *testing.T) {
	for _, release := range []string{"6e58a22c", "f3fc52bb", "cb3bef2b"} {
		file := filepath.Join("testdata", release, "finding.json")
		f := must(ReadFinding(file))(t)
		wantWhole(t, must(os.ReadFile(file))(t), must(f.encode())(t))
	}
}

func TestStoredCorpusIsReadWhole(t *testing.T) {
	was := must(zstd.DecodeTo(nil, must(os.ReadFile("testdata/6e58a22c/corpus.json.zst"))(t)))(t)
	file := filepath.Join(t.TempDir(), CorpusFile)
	if err := os.WriteFile(file, was, 0o600); err != nil {
		t.Fatal(err)
	}
	wantWhole(t, was, must(json.Marshal(must(readCorpus(file))(t)))(t))
}

// wantWhole fails unless a document that was read and written again has all its former values.
func wantWhole(t *testing.T, was, is []byte) {
	t.Helper()
	var before, after any
	if err := errors.Join(json.Unmarshal(was, &before), json.Unmarshal(is, &after)); err != nil {
		t.Fatal(err)
	}
	kept := leaves(map[string]string{}, "", after)
	for path, value := range leaves(map[string]string{}, "", before) {
		if kept[path] != value {
			t.Errorf("%s was %.80q, and is %.80q", path, value, kept[path])
		}
	}
}

// leaves adds the values of decoded JSON to all, by their paths.
func leaves(all map[string]string, path string, v any) map[string]string {
	switch v := v.(type) {
	case map[string]any:
		for key, child := range v {
			leaves(all, path+"."+key, child)
		}
	case []any:
		for i, child := range v {
			leaves(all, fmt.Sprint(path, ".", i), child)
		}
	default:
		all[path] = fmt.Sprint(v)
	}
	return all
}
