package drive

import (
	"encoding/json"
	"maps"
	"net/url"
	"os"
	"strings"
)

// with returns a request. A saved value is escaped for its place. A command takes those values, and the user's
// variables, from its environment.
func (s Spec) with(id, number string) Spec {
	expand := func(text string, escape func(string) string) string {
		return variable.ReplaceAllStringFunc(text, func(v string) string {
			switch name := strings.Trim(v, "${}"); {
			case v == idVariable:
				return id
			case v == numberVariable:
				return number
			case s.Run != "":
				return v
			case s.Saved[name] != "":
				return escape(s.Saved[name])
			default:
				return os.Getenv(name)
			}
		})
	}
	s.HTTP, s.Body = expand(s.HTTP, inURL), expand(s.Body, s.inBody)
	for _, text := range []*string{&s.Publish, &s.Request, &s.Run} {
		*text = expand(*text, verbatim)
	}
	s.Headers = maps.Clone(s.Headers)
	for name, text := range s.Headers {
		s.Headers[name] = expand(text, verbatim)
	}
	return s
}

// sample is a request that stands for all.
func (s Spec) sample() Spec { return s.with(value("1").id(), "1") }

func verbatim(text string) string { return text }

func inURL(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

func (s Spec) inBody(text string) string {
	contentType := formType
	for name, value := range s.Headers {
		if strings.EqualFold(name, "Content-Type") {
			contentType = value
		}
	}
	switch {
	case strings.Contains(s.Body, `"`) && json.Valid([]byte(variable.ReplaceAllString(s.Body, "1"))):
		quoted, _ := json.Marshal(text) // a string
		return string(quoted[1 : len(quoted)-1])
	case s.HTTP != "" && strings.Contains(s.Body, "=") && strings.HasPrefix(contentType, formType):
		return inURL(text)
	}
	return text
}
