package drive

import (
	"encoding/json"
	"maps"
	"net/url"
	"os"
	"regexp"
	"strings"
)

// insertion is a value at its place in a template.
type insertion struct {
	value         string
	saved         bool   // by a step; otherwise it is the user's, and may be a whole part of the request
	before, after string // the text so far, and the rest of the template
}

// with returns a request. Each value is escaped for its place. A command takes saved values and the user's variables
// from its environment, so the shell never reads them as code.
func (s Spec) with(id, number string) Spec {
	expand := func(template string, escape func(insertion) string) string {
		var text strings.Builder
		done := 0
		for _, at := range variable.FindAllStringIndex(template, -1) {
			text.WriteString(template[done:at[0]])
			done = at[1]
			v := template[at[0]:done]
			switch name := strings.Trim(v, "${}"); {
			case v == idVariable:
				v = id
			case v == numberVariable:
				v = number
			case s.Run != "":
			case s.Saved[name] != "":
				v = escape(insertion{s.Saved[name], true, text.String(), template[done:]})
			default:
				v = escape(insertion{os.Getenv(name), false, text.String(), template[done:]})
			}
			text.WriteString(v)
		}
		return text.String() + template[done:]
	}
	s.Headers = maps.Clone(s.Headers)
	for name, text := range s.Headers {
		s.Headers[name] = strings.TrimSpace(expand(text, verbatim))
	}
	s.HTTP, s.Body = expand(s.HTTP, inURL), expand(s.Body, s.bodyEscape())
	for _, text := range []*string{&s.Publish, &s.Request, &s.Run} {
		*text = expand(*text, verbatim)
	}
	return s
}

// sample is a request that stands for all.
func (s Spec) sample() Spec { return s.with(value("1").id(), "1") }

// verbatim is for places that have no escapes. A header or a subject that cannot carry a value is refused.
func verbatim(in insertion) string { return in.value }

var (
	// encodedValue and encodedPath match what the user has written for a URL already.
	encodedValue = regexp.MustCompile(`^([\w.~-]|%[[:xdigit:]]{2})*$`)
	encodedPath  = regexp.MustCompile(`^([\w.~/:@,-]|%[[:xdigit:]]{2})*(\?[\w.-]+=[^\s#]*)?$`)

	restOfLogin = regexp.MustCompile(`^[^/?#]*@`)
	formStart   = regexp.MustCompile(`^[^\s<{",=]+=`)
	jsonEscape  = regexp.MustCompile(`\\.`)
)

func percentEncoded(in insertion) string {
	if !in.saved && encodedValue.MatchString(in.value) {
		return in.value
	}
	return strings.ReplaceAll(url.QueryEscape(in.value), "+", "%20")
}

func inURL(in insertion) string {
	_, sinceScheme, hasScheme := strings.Cut(in.before, "://")
	_, query, inQuery := strings.Cut(sinceScheme, "?")
	inPath := strings.Contains(sinceScheme, "/")
	switch {
	case in.saved:
		return percentEncoded(in)
	case inQuery:
		in.before = query
		return inForm(in)
	case inPath && encodedPath.MatchString(in.value):
		return in.value
	case inPath:
		return percentEncoded(in)
	case !hasScheme || !restOfLogin.MatchString(in.after): // the method, the address or the whole URL
		return in.value
	case sinceScheme == "": // USER or USER:PASSWORD
		parts := strings.SplitN(in.value, ":", 2)
		for i, part := range parts {
			parts[i] = percentEncoded(insertion{value: part})
		}
		return strings.Join(parts, ":")
	}
	return percentEncoded(in)
}

func inForm(in insertion) string {
	field := in.before[strings.LastIndex(in.before, "&")+1:]
	if wholeFields := !strings.Contains(field, "=") && !strings.HasPrefix(in.after, "="); wholeFields && !in.saved {
		return in.value
	}
	return percentEncoded(in)
}

func inJSON(in insertion) string {
	quoted, _ := json.Marshal(in.value) // a string
	inString := strings.Count(jsonEscape.ReplaceAllString(in.before, ""), `"`)%2 == 1
	switch {
	case inString && !in.saved && json.Valid([]byte(`"`+in.value+`"`)):
		return in.value
	case inString:
		return string(quoted[1 : len(quoted)-1])
	case in.saved && !json.Valid([]byte(in.value)):
		return string(quoted)
	}
	return in.value
}

func (s Spec) bodyEscape() func(insertion) string {
	contentType := formType
	for name, value := range s.Headers {
		if strings.EqualFold(name, "Content-Type") {
			contentType = strings.ToLower(value)
		}
	}
	switch shape := variable.ReplaceAllString(s.Body, "1"); {
	case strings.Contains(shape, `"`) && json.Valid([]byte(shape)):
		return inJSON
	case s.HTTP != "" && formStart.MatchString(shape) && strings.HasPrefix(contentType, formType):
		return inForm
	}
	return verbatim
}
