package compose

import (
	"testing"

	"github.com/compose-spec/compose-go/v2/template"
)

func TestInterpolationMatchesComposeGo(t *testing.T) {
	variables := func(name string) (string, bool) {
		value, ok := map[string]string{"SET": "v$SET", "EMPTY": ""}[name]
		return value, ok
	}
	texts := []string{"$$SET", "$$$SET", "a$", "$1 $-", "$SET-$UNSET.", "${SET}x${EMPTY}", "${", "${}", "${1}", "${SET", "${SET:}", "${SET/a/b}", `${UNSET:-{"a":1}}z`}
	for _, name := range []string{"SET", "EMPTY", "UNSET"} {
		for _, operator := range []string{"-", ":-", "+", ":+", "?", ":?"} {
			for _, rest := range []string{"", "d-e", "$SET", "${UNSET:-n}"} {
				texts = append(texts, "a${"+name+operator+rest+"}b${SET}")
			}
		}
	}
	for _, text := range texts {
		want, wantErr := template.Substitute(text, variables)
		e := expansion{lookup: variables}
		failed := e.expand(text, 0) != nil || len(e.required) > 0
		if failed != (wantErr != nil) || !failed && e.out.String() != want {
			t.Errorf("%s: got %q (failed: %v), want %q, %v", text, e.out.String(), failed, want, wantErr)
		}
	}
}
