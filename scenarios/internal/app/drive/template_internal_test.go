package drive

import "testing"

func TestValuesAreEscapedForTheirPlace(t *testing.T) {
	const odd, encoded = `a+b/c&d="e" #%`, "a%2Bb%2Fc%26d%3D%22e%22%20%23%25"
	for _, c := range []struct{ url, body, want string }{
		{"http://api/${V}/x", "", "http://api/" + encoded + "/x"},
		{"http://api/?a=${V}&${V}=1", "", "http://api/?a=" + encoded + "&" + encoded + "=1"},
		{"http://ann:${V}@api/", "", "http://ann:" + encoded + "@api/"},
		{"/", "a=1&b=${V}", "/a=1&b=" + encoded},
		{"", `{"a": "\"${V}"}`, `{"a": "\"a+b/c\u0026d=\"e\" #%"}`},
		{"", "a=${V}", "a=" + odd},
	} {
		t.Setenv("V", odd)
		for _, saved := range []map[string]string{nil, {"V": odd}} {
			if s := (Spec{HTTP: c.url, Body: c.body, Saved: saved}).sample(); s.HTTP+s.Body != c.want {
				t.Errorf("saved %v: got %s, want %s", saved, s.HTTP+s.Body, c.want)
			}
		}
	}
}

func TestVariablesMayBeWholePartsOfARequest(t *testing.T) {
	for _, c := range []struct{ url, body, value string }{
		{"POST ${V}/orders", "", "http://api:8080/v1"},
		{"http://${V}/orders", "", "api:8080"},
		{"http://${V}@api/", "", "ann:word"},
		{"http://api/${V}", "", "v1/orders?a=1&b=2"},
		{"http://api/?${V}", "", "a=1&b=2"},
		{"/", "a=${V}", "b%2Bc"},
		{"/", "a=1&${V}", "b=2&c=3"},
		{"/", "${V}", `{"a": 1}`},
		{"/", `{"a": ${V}}`, `["b"]`},
		{"/", `{"a": "${V}"}`, `b\nc`},
		{"/", `<a b="${V}"/>`, "c d"},
	} {
		t.Setenv("V", c.value)
		s := Spec{HTTP: c.url, Body: c.body}.sample()
		if want := variable.ReplaceAllLiteralString(c.url+c.body, c.value); s.HTTP+s.Body != want {
			t.Errorf("got %s, want %s", s.HTTP+s.Body, want)
		}
	}
}

func TestPlacesWithoutEscapesRefuseAValue(t *testing.T) {
	t.Setenv("V", "a\r\nb")
	for _, s := range []Spec{{Publish: "a.${V}"}, {Publish: "a", Headers: map[string]string{"A": "${V}"}}} {
		if s.Check() == nil {
			t.Errorf("%+v is accepted", s)
		}
	}
}
