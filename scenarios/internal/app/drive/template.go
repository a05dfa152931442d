package drive

import (
	"encoding/json"
	"maps"
	"net/url"
	"os"
	"regexp"
	"strings"
)

// This file expands the variables in a request template. Escaping depends on where a variable
// stands (URL, form or JSON) and on where its value comes from.
//
// A saved value comes from the application, so it is treated as data: "a&b" in a query becomes
// "a%26b". An environment variable comes from the user, who may have escaped it already or may mean
// it as a whole part of the request, as in "${BASE_URL}/orders". It is escaped only if it does not
// fit its position as it is.
//
// A template is a field of a [Spec], which describes a request to the user's application. A saved value is one that
// an earlier setup step took from its response, such as a login token. ${ID} and ${NUMBER} are the request's unique
// value, which needs no escaping.

// An insertion is a variable's value together with its position in a template.
type insertion struct {
	value         string
	saved         bool   // from a setup step rather than from the environment
	before, after string // the text expanded so far, and the rest of the template
}

// expand returns a copy of s with its variables replaced. In a command, only ${ID} and ${NUMBER}
// are replaced. Other values reach the command through its environment, so that the shell never
// parses them as code.
func (s Spec) expand(id, number string) Spec {
	expandText := func(template string, escape func(insertion) string) string {
		var text strings.Builder
		copied := 0
		for _, match := range variable.FindAllStringIndex(template, -1) {
			text.WriteString(template[copied:match[0]])
			copied = match[1]
			replacement := template[match[0]:copied]
			switch name := strings.Trim(replacement, "${}"); {
			case replacement == idVariable:
				replacement = id
			case replacement == numberVariable:
				replacement = number
			case s.Run != "": // the request is a shell command
				// Leave the variable to the shell.
			case s.Saved[name] != "":
				replacement = escape(insertion{value: s.Saved[name], saved: true,
					before: text.String(), after: template[copied:]})
			default:
				replacement = escape(insertion{value: os.Getenv(name), before: text.String(), after: template[copied:]})
			}
			text.WriteString(replacement)
		}
		return text.String() + template[copied:]
	}
	s.Headers = maps.Clone(s.Headers)
	for name, text := range s.Headers {
		s.Headers[name] = strings.TrimSpace(expandText(text, verbatim))
	}
	s.Body = expandText(s.Body, s.bodyEscape())
	s.HTTP = expandText(s.HTTP, escapeInURL)
	for _, text := range []*string{&s.Publish, &s.Request, &s.Run} {
		*text = expandText(*text, verbatim)
	}
	return s
}

// sample expands s with an arbitrary unique value, for validation.
func (s Spec) sample() Spec { return s.expand(value("1").id(), "1") }

// verbatim is for positions that have no escape syntax. A header or subject that the value makes
// invalid is rejected later.
func verbatim(in insertion) string { return in.value }

var (
	// encodedValue and encodedPath match text that is already valid in a URL.
	encodedValue = regexp.MustCompile(`^([\w.~-]|%[[:xdigit:]]{2})*$`)
	encodedPath  = regexp.MustCompile(`^([\w.~/:@,-]|%[[:xdigit:]]{2})*(\?[\w.-]+=[^\s#]*)?$`)

	restOfUserinfo = regexp.MustCompile(`^[^/?#]*@`)     // the rest of "user:password@"
	formStart      = regexp.MustCompile(`^[^\s<{",=]+=`) // a body that begins with "name="
	jsonEscape     = regexp.MustCompile(`\\.`)           // a backslash escape
)

// percentEncoded percent-encodes the value, unless it is an environment variable that is already
// encoded.
func percentEncoded(in insertion) string {
	if !in.saved && encodedValue.MatchString(in.value) {
		return in.value
	}
	return strings.ReplaceAll(url.QueryEscape(in.value), "+", "%20")
}

// escapeInURL escapes a value for the part of "[METHOD] URL" in which it stands.
func escapeInURL(in insertion) string {
	_, afterScheme, hasScheme := strings.Cut(in.before, "://")
	_, query, inQuery := strings.Cut(afterScheme, "?")
	inPath := strings.Contains(afterScheme, "/")
	switch {
	case in.saved: // data, wherever it stands
		return percentEncoded(in)
	case inQuery:
		in.before = query
		return escapeInForm(in)
	case inPath && encodedPath.MatchString(in.value):
		return in.value
	case inPath:
		return percentEncoded(in)
	case !hasScheme || !restOfUserinfo.MatchString(in.after): // the method, the address or the whole URL
		return in.value
	case afterScheme == "": // USER or USER:PASSWORD
		parts := strings.SplitN(in.value, ":", 2)
		for i, part := range parts {
			parts[i] = percentEncoded(insertion{value: part})
		}
		return strings.Join(parts, ":")
	}
	return percentEncoded(in) // a later part of "user:password@", such as the password
}

// escapeInForm escapes a value in a form body or a query. An environment variable that is neither a
// field's name nor its value is taken to hold whole fields, such as "a=1&b=2", and is left alone.
func escapeInForm(in insertion) string {
	field := in.before[strings.LastIndex(in.before, "&")+1:]
	if wholeFields := !strings.Contains(field, "=") && !strings.HasPrefix(in.after, "="); wholeFields && !in.saved {
		return in.value
	}
	return percentEncoded(in)
}

// escapeInJSON escapes a value in a JSON body. Outside a string literal, a saved value that is not
// valid JSON becomes a quoted string.
func escapeInJSON(in insertion) string {
	quoted, _ := json.Marshal(in.value) // cannot fail for a string
	// An odd number of unescaped quotes so far means that a string literal is open.
	inString := strings.Count(jsonEscape.ReplaceAllString(in.before, ""), `"`)%2 == 1
	switch {
	case inString && !in.saved && json.Valid([]byte(`"`+in.value+`"`)): // the user has escaped it, or it needs none
		return in.value
	case inString:
		return string(quoted[1 : len(quoted)-1])
	case in.saved && !json.Valid([]byte(in.value)):
		return string(quoted)
	}
	return in.value
}

// bodyEscape chooses the escape function for the body. It guesses the body's format after replacing
// every variable with 1.
func (s Spec) bodyEscape() func(insertion) string {
	contentType := formType // without the header, only the body decides whether it is a form
	for name, value := range s.Headers {
		if strings.EqualFold(name, "Content-Type") {
			contentType = strings.ToLower(value)
		}
	}
	switch shape := variable.ReplaceAllString(s.Body, "1"); {
	// Without the test for a quote, a body that is just one variable would pass for the JSON number 1.
	case strings.Contains(shape, `"`) && json.Valid([]byte(shape)):
		return escapeInJSON
	case s.HTTP != "" && formStart.MatchString(shape) && strings.HasPrefix(contentType, formType):
		return escapeInForm
	}
	return verbatim
}
