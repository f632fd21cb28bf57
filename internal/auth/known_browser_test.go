package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"testing"
)

func TestABrowserIsKnownForOneAccount(t *testing.T) {
	keyed := func(key string) func([]byte) []byte {
		return func(b []byte) []byte {
			m := hmac.New(sha256.New, []byte(key))
			m.Write(b)
			return m.Sum(nil)
		}
	}
	mark := Mark(keyed("a"), "ann")
	if own := Marked(keyed("a"), "ann", mark); own == "" || own == Marked(keyed("a"), "ann", Mark(keyed("a"), "ann")) {
		t.Errorf("the browser is %q, or every one is", own)
	}
	for _, bad := range []string{Marked(keyed("a"), "otto", mark), Marked(keyed("b"), "ann", mark), Marked(keyed("a"), "ann", "x"+mark), Marked(keyed("a"), "ann", ""), Marked(keyed("a"), "ann", ".")} {
		if bad != "" {
			t.Errorf("a mark that is none is known as %q", bad)
		}
	}
}
