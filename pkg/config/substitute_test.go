package config

import (
	"slices"
	"strings"
	"testing"
)

func TestSubstitute(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "",
		"plain":                        "plain",
		"$SITE and ${SITE}.":           "site-a and site-a.",
		"$SITE/x$SITE-y":               "site-a/xsite-a-y",
		"[${SITE}, {a: ${PORT}}]":      "[site-a, {a: 2222}]",
		"<$UNSET${UNSET}${EMPTY}>":     "<>",
		"${UNSET:-a}${UNSET-b}":        "ab",
		"${EMPTY:-c}<${EMPTY-d}>":      "c<>",
		"${SITE:-e}${SITE-e}":          "site-asite-a",
		"${UNSET:=a}${UNSET=b}":        "ab",
		"${SITE:+a}${SITE+b}":          "ab",
		"<${UNSET:+a}${UNSET+b}>":      "<>",
		"${UNSET:-${SITE}/x}":          "site-a/x",
		"${UNSET:-a{b}":                "a{b",
		"${SITE%-*}${SITE//a/b}":       "site-asite-a", // k0sctl ignores these operators
		"$$SITE $$ $${SITE}":           "$SITE $ ${SITE}",
		"$(id) $1 ${1} ${} $_ $/ $? $": "$(id) $1 ${1} ${} $_ $/ $? $",
	} {
		r := reader{lookupEnv: source("").LookupEnv}
		if got, _ := r.substitute([]byte(text), 0, false); string(got) != want || len(r.problems) > 0 {
			t.Errorf("%s: got %s, %v; want %s", text, got, r.problems, want)
		}
	}
}

func TestSubstituteKeepsLineNumbers(t *testing.T) {
	r := reader{lookupEnv: func(string) (string, bool) { return "1\n2\n", true }}
	text, lines := r.substitute([]byte("a\n$X\nb $X\n${\nc$X"), 0, false)
	if string(text) != "a\n1\n2\n\nb 1\n2\n\n${\nc1\n2\n" || !slices.Equal(lines, []int{1, 2, 2, 2, 3, 3, 3, 4, 5, 5, 5}) {
		t.Errorf("got %q with lines %v", text, lines)
	}
	if len(r.problems) != 1 || r.problems[0].Line != 4 {
		t.Errorf("got problems %v", r.problems)
	}
}

// A variable that isn't set only matters if its line has a problem.
func TestUnsetVariables(t *testing.T) {
	const head = "apiVersion: k0sctl.k0sproject.io/v1beta1\nkind: Cluster\nspec:\n  k0s: {version: $VERSION} # $IN_COMMENT\n  # $ONLY_COMMENT\n  hosts:\n"
	f, err := source("f").Parse([]byte(head + "    - {role: controller, ssh: {address: $ADDRESS}}\n"))
	if err != nil || f.Cluster.K0s.Version != "" || !strings.Contains(strings.Join(f.Warnings, "\n"), "f:4: the environment variable VERSION") {
		t.Errorf("got %v, %+v", err, f)
	}
	_, err = source("f").Parse([]byte(head + "    - {role: controller, ssh: {address: $CP1}}\n"))
	if err == nil || !strings.Contains(err.Error(), "f:7: the environment variable CP1") || strings.Contains(err.Error(), "VERSION") {
		t.Errorf("got %v", err)
	}
}
