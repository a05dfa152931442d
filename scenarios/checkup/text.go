package checkup

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// Write prints the report for people. It cuts long lists short.
func (r *Report) Write(w io.Writer, colour bool) error {
	return (&printer{colour: colour}).write(w, r)
}

// WriteAll is [Report.Write] with every line of evidence.
func (r *Report) WriteAll(w io.Writer, colour bool) error {
	return (&printer{colour: colour, all: true}).write(w, r)
}

type printer struct {
	strings.Builder
	colour, all bool
}

var colours = map[Severity]string{Critical: "1;31", Warning: "1;33", Note: "1;36"}

func (p *printer) write(w io.Writer, r *Report) error {
	p.line(r.Coverage.String())
	if len(r.Servers) > 0 {
		p.line(wrap(r.releases(), "  "))
	}
	if !r.Gathered.IsZero() {
		p.line("The archive was gathered at " + r.Gathered.Format("2006-01-02 15:04 MST") + ".")
	}
	for _, f := range r.Findings {
		p.finding(f)
	}
	if len(r.Missing) > 0 {
		p.line("\n" + p.paint(colours[Warning], "INCOMPLETE") + ": the following could not be checked")
		p.items(r.Missing)
	}
	if len(r.Findings)+len(r.Missing) > 0 {
		p.line("")
	}
	p.line(r.Conclusion())
	for _, s := range r.Skipped {
		p.line(wrap("Not checked: "+s.String(), "  "))
	}
	_, err := io.WriteString(w, p.String())
	return err
}

func (p *printer) finding(f Finding) {
	severity, id := strings.ToUpper(string(f.Severity)), "["+f.ID+"]"
	title := strings.TrimSuffix(wrap(severity+": "+f.Problem+" "+id, "  "), id)
	p.line("\n" + p.paint(colours[f.Severity], severity) + title[len(severity):] + p.paint("2", id))
	p.items(f.Evidence)
	p.line("  " + p.paint("32", "fix:") + " " + strings.ReplaceAll(wrap(f.Fix, "       "), "`", ""))
	if f.Proof != "" {
		const label = "  proof:"
		p.WriteString(p.paint("32", label) + text.WrapCommand(label+" ", text.OneLine(f.Proof), width)[len(label):])
	}
}

func (p *printer) items(lines []string) {
	for i, line := range lines {
		if !p.all && i == maxLines-1 && len(lines) > maxLines {
			p.line(fmt.Sprintf("  - and %d more; --all lists them", len(lines)-i))
			return
		}
		p.line("  - " + wrap(line, "    "))
	}
}

func (p *printer) line(s string) { p.WriteString(s + "\n") }

func (p *printer) paint(code, s string) string {
	if p.colour {
		return "\x1b[" + code + "m" + s + "\x1b[0m"
	}
	return s
}

// String says in one sentence how much was checked.
func (c Coverage) String() string {
	parts := []string{c.Servers.of("server"), c.Accounts.of("account"), c.Streams.of("stream"), c.Consumers.of("consumer")}
	return "Checked " + list(parts) + "."
}

func (c Count) of(thing string) string {
	if c.Examined < c.Expected {
		return fmt.Sprint(c.Examined, " of ", count(c.Expected, thing, thing+"s"))
	}
	return count(c.Examined, thing, thing+"s")
}

// String names the checks, and what they need.
func (s Skipped) String() string { return list(s.Checks) + ". This needs " + s.Needs + "." }

// releases says which servers run which release.
func (r *Report) releases() string {
	byVersion := map[string][]string{}
	var versions []string
	for _, s := range r.Servers {
		if byVersion[s.Version] == nil {
			versions = append(versions, s.Version)
		}
		byVersion[s.Version] = append(byVersion[s.Version], shortName(s.Name))
	}
	var parts []string
	for _, v := range versions {
		parts = append(parts, list(byVersion[v])+" with nats-server "+v)
	}
	if r.Cluster == "" {
		return strings.Join(parts, "; ")
	}
	return "Cluster " + r.Cluster + ": " + strings.Join(parts, "; ")
}

// Conclusion sums up the findings. Only that of a complete report can be "Nothing found."
func (r *Report) Conclusion() string {
	var parts []string
	for i, many := range []string{"critical", "warnings", "notes"} {
		if n := r.Count(severities[i]); n > 0 {
			parts = append(parts, count(n, string(severities[i]), many))
		}
	}
	switch sum := "Found: " + strings.Join(parts, ", ") + "."; {
	case len(parts) > 0 && len(r.Missing) > 0:
		return sum + " The check is incomplete."
	case len(parts) > 0:
		return sum
	case len(r.Missing) > 0:
		return "The check is incomplete: it cannot tell whether the cluster is healthy."
	}
	return "Nothing found."
}

// width is that of all text. Only an address can be longer.
const width = 100

// word is what wrap keeps together. A command in backquotes can be copied from one line.
var word = regexp.MustCompile("(?:`[^`]*`|\\S)+")

// wrap breaks a text between words, and removes control characters. The lines after the first begin
// with indent, and the first has room for it too.
func wrap(s, indent string) string {
	var b strings.Builder
	at := len(indent)
	for i, w := range word.FindAllString(text.OneLine(s), -1) {
		switch {
		case i > 0 && at+1+len(w) > width:
			b.WriteString("\n" + indent)
			at = len(indent)
		case i > 0:
			b.WriteString(" ")
			at++
		}
		b.WriteString(w)
		at += len(w)
	}
	return b.String()
}
