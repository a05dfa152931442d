package outdir

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/disk"
)

// This file defines the layout of index.json. It decodes the format unibus-index/1 as well as the current format,
// because a field that was renamed is written under both names.

const firstIndexFormat = "unibus-index/1"

func readIndexFile(dir string) (reports.Index, error) {
	b, err := disk.ReadSmall(dir, IndexJSON)
	if err != nil {
		return reports.Index{}, err
	}
	if format := formatOf(b); format != "" && format != reports.IndexFormat && format != firstIndexFormat {
		return reports.Index{}, fmt.Errorf("%w: %s is %q, this version reads %q", reports.ErrFormat, IndexJSON, format,
			reports.IndexFormat)
	}
	var f indexFile
	if err := history.DecodeJSON(b, &f); err != nil {
		return reports.Index{}, fmt.Errorf("read %s: %w", IndexJSON, err)
	}
	return f.current(), nil
}

// formatOf returns the "format" field of a JSON document, or "".
func formatOf(b []byte) string {
	var head struct {
		Format string `json:"format"`
	}
	if json.Unmarshal(b, &head) != nil {
		return ""
	}
	return head.Format
}

type indexFile struct {
	reports.Index
	Info struct {
		reports.RunInfo
		LeftOut []string `json:"left_out,omitempty"` // now Missing
		Planned []string `json:"planned,omitempty"`  // now Plan.Scenarios of the bundles
	} `json:"run"`
	Bundles []indexEntryFile `json:"bundles"`
}

type indexEntryFile struct {
	reports.IndexEntry
	Title string `json:"title"` // now Name
}

func indexFileOf(x reports.Index) indexFile {
	f := indexFile{Index: x, Bundles: []indexEntryFile{}}
	f.Info.RunInfo, f.Info.LeftOut = x.Info, x.Info.Missing
	var plan reports.Plan
	for _, e := range x.Bundles {
		f.Bundles = append(f.Bundles, indexEntryFile{e, e.Name})
		if e.Proof != nil && e.Proof.Evidence.Plan.Run == x.Info.ID {
			plan = plan.Latest(e.Proof.Evidence.Plan)
		}
	}
	f.Info.Planned = plan.Scenarios
	return f
}

func (f indexFile) current() reports.Index {
	x := f.Index
	x.Info = f.Info.RunInfo
	if x.Info.Missing == nil {
		x.Info.Missing = f.Info.LeftOut
	}
	for _, e := range f.Bundles {
		e.Name = cmp.Or(e.Name, e.Title)
		x.Bundles = append(x.Bundles, e.IndexEntry)
	}
	return x
}
