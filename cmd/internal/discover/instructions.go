package discover

import (
	"encoding/json"
	"regexp"
	"strings"

	"github.com/mattn/go-shellwords"
)

// This file splits a Dockerfile into instructions; dockerfile.go interprets them. A line is not an instruction: an
// instruction may continue over several lines with comments between them, and may be followed by here-documents whose
// lines look like instructions. For example, this is one RUN instruction and no FROM:
//
//	RUN python3 <<EOF
//	from os import path
//	EOF
//
// The reader rejects nothing, because Docker reports syntax errors when it builds the image.

// instruction is one Dockerfile instruction. Its variables are not expanded.
type instruction struct {
	verb     string            // in upper case
	flags    map[string]string // the leading flags; "--from=build" has the key "from"
	args     string            // the text after the flags
	heredocs []heredoc
	escape   string // the Dockerfile's escape character: a backslash or a backtick
}

// heredoc is a here-document.
type heredoc struct {
	name, body string
	quoted     bool // the name is quoted, so variables in the body are not expanded
}

var (
	parserDirective = regexp.MustCompile(`(?i)^\s*#\s*(syntax|escape|check)\s*=\s*(\S.*?)\s*$`)
	// instructionParts captures the verb, the flags and the arguments.
	instructionParts = regexp.MustCompile(`^\s*(\S+)((?:\s+--\S+)*)\s*(.*?)\s*$`)
	// heredocMarker captures the dash and the name in <<-NAME. It also matches quoted and escaped text, capturing
	// nothing, so that a << inside such text is skipped.
	heredocMarker = regexp.MustCompile(`'[^']*'|"(?:\\.|[^"\\])*"|\\.|(?:^|\s)\d*<<(-?)\s*(["'\\]?[A-Za-z_][^\s<]*)`)
)

// readInstructions returns the instructions of a Dockerfile.
func readInstructions(text string) (instructions []instruction) {
	r := instructionReader{lines: strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n")}
	r.escape = escapeCharacter(r.lines)
	for len(r.lines) > 0 {
		parts := instructionParts.FindStringSubmatch(r.logicalLine())
		if parts == nil { // only comments and blank lines were left
			continue
		}
		in := instruction{verb: strings.ToUpper(parts[1]), flags: map[string]string{}, args: parts[3], escape: r.escape}
		for flag := range strings.FieldsSeq(parts[2]) {
			name, value, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
			in.flags[name] = strings.Trim(value, `"'`)
		}
		switch in.verb {
		case "RUN", "COPY", "ADD", "ONBUILD":
			in.heredocs = r.heredocs(in.args)
		}
		instructions = append(instructions, in)
	}
	return instructions
}

// escapeCharacter returns the character that continues a line. The 'escape' parser directive changes it, but only at
// the top of the file: after any other line, even a comment or a blank line, a directive is an ordinary comment.
func escapeCharacter(lines []string) string {
	for _, line := range lines {
		directive := parserDirective.FindStringSubmatch(line)
		if directive == nil {
			break
		}
		if strings.EqualFold(directive[1], "escape") && directive[2] == "`" {
			return "`"
		}
	}
	return `\`
}

// instructionReader consumes the lines of a Dockerfile.
type instructionReader struct {
	lines  []string // not yet consumed
	escape string
}

func (r *instructionReader) nextLine() string {
	line := r.lines[0]
	r.lines = r.lines[1:]
	return line
}

// logicalLine consumes one instruction and returns it as a single line, without comments.
func (r *instructionReader) logicalLine() string {
	var joined strings.Builder
	for len(r.lines) > 0 {
		line := strings.TrimRight(r.nextLine(), " \t")
		if line == "" || strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		line, continues := strings.CutSuffix(line, r.escape)
		joined.WriteString(line) // Docker adds no space, so a word may span two lines
		if !continues {
			break
		}
	}
	return joined.String()
}

// heredocs consumes the here-documents that an instruction's arguments announce.
func (r *instructionReader) heredocs(args string) (docs []heredoc) {
	for _, marker := range heredocMarker.FindAllStringSubmatch(args, -1) {
		if marker[2] == "" {
			continue
		}
		name := strings.Trim(marker[2], `"'\`)
		var body strings.Builder
		for len(r.lines) > 0 {
			line := r.nextLine()
			if marker[1] == "-" {
				line = strings.TrimLeft(line, "\t")
			}
			if line == name {
				break
			}
			body.WriteString(line + "\n")
		}
		docs = append(docs, heredoc{name: name, body: body.String(), quoted: name != marker[2]})
	}
	return docs
}

// maxLine limits the length of a line that is split into words, because splitting takes quadratic time.
const maxLine = 1 << 16

// operands splits the arguments, which may be a JSON array, into words. It returns no words if the arguments are too
// long or only a shell can parse them. Here-document markers are omitted.
func (in instruction) operands() (words []string) {
	if len(in.args) > maxLine {
		return nil
	}
	if json.Unmarshal([]byte(in.args), &words) == nil {
		return words
	}
	args := in.args
	if len(in.heredocs) > 0 { // shellwords would stop at the first <
		args = heredocMarker.ReplaceAllStringFunc(args, func(match string) string {
			if strings.HasPrefix(strings.TrimSpace(match), "<<") {
				return ""
			}
			return match
		})
	}
	if in.escape == "`" { // shellwords escapes only with backslashes
		args = strings.NewReplacer(`\`, `\\`, "`", `\`).Replace(args)
	}
	words, _ = shellwords.Parse(args)
	return words
}
