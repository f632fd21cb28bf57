package secret

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/peer"
	"kontiki/internal/secret/secrettest"
)

// lone is the Sealer of a single-node cluster.
type lone struct {
	*Sealer
	f *fsmtest.Log
}

// newLone creates a cluster of the node n1, with an initial key if keyed is set.
func newLone(t *testing.T, keyed bool) *lone {
	t.Helper()
	ring, id, err := Create(filepath.Join(t.TempDir(), "secrets"))
	if err != nil {
		t.Fatal(err)
	}
	l := &lone{f: fsmtest.Empty()}
	l.Sealer = NewSealer(Config{Node: "n1", Keys: ring, State: l.f.State, Voters: func() int { return 1 }, Propose: l.f.Propose,
		CallPeer: func(context.Context, string, peer.Call, any) error {
			return errs.New(errs.Unavailable, "there is nobody else")
		}, Logger: slog.New(slog.DiscardHandler)})
	body := fsmtest.Form(fsm.DefaultSettings(), fsm.Node{ID: "n1"})[0].(fsm.ClusterInit)
	if keyed {
		body.SecretKey = id
	} else if err := ring.Drop(id); err != nil {
		t.Fatal(err)
	}
	l.f.Must(t, body)
	return l
}

var somewhere = secrettest.Planted{Env: "value of env", Credential: "value of credential", Hook: "value of hook"}

// loseKey removes a key from the node and adds a peer that has it.
func (l *lone) loseKey(t *testing.T, id string) {
	t.Helper()
	key, err := l.cfg.Keys.Key(id)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.cfg.Keys.Drop(id); err != nil {
		t.Fatal(err)
	}
	l.f.Must(t, fsm.JoinTokenCreate{ID: strings.Repeat("0", 64), ExpiresAt: fsm.Now() + 60_000},
		fsm.NodeJoin{TokenID: strings.Repeat("0", 64), Node: fsm.Node{ID: "n2", ClusterAddr: "n2:1", APIAddr: "n2:2", IngressAddr: "n2:3", Incarnation: "i"}})
	l.cfg.CallPeer = func(_ context.Context, node string, q peer.Call, out any) error {
		if node != "n2" || q.Path != "/keys/"+id {
			return errs.New(errs.Internal, "asked node %s for %s", node, q.Path)
		}
		out.(*keyBody).Key = key
		return nil
	}
}

// A response with a key other than the requested one is rejected.
func TestWrongKeyIsRejected(t *testing.T) {
	l := newLone(t, true)
	first := l.currentID()
	l.loseKey(t, first)
	l.cfg.CallPeer = func(_ context.Context, _ string, _ peer.Call, out any) error {
		out.(*keyBody).Key = make([]byte, KeySize)
		return nil
	}
	if err := l.need(t.Context(), first); errs.CodeOf(err) != errs.KeyMissing || len(l.cfg.Keys.IDs()) != 0 {
		t.Fatal(err, l.cfg.Keys.IDs())
	}
}

func TestNoKeyIsDroppedIfTheStateHasNone(t *testing.T) {
	l := newLone(t, false)
	id, err := l.cfg.Keys.Generate()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	empty := NewSealer(Config{Keys: l.cfg.Keys, State: fsm.New().State, Logger: l.cfg.Logger})
	for _, s := range []*Sealer{l.Sealer, empty} {
		for i := range 3 {
			s.keepOnce(t.Context(), now.Add(time.Duration(i)*24*time.Hour))
		}
		if !l.cfg.Keys.Has(id) {
			t.Fatal("a key is gone")
		}
	}
}

// A cluster created before encrypted values existed gets its first key from the leader.
func TestAnOlderClusterGetsItsFirstKey(t *testing.T) {
	l := newLone(t, false)
	if _, err := l.SealEnv(t.Context(), map[string]string{"A": "a"}); errs.CodeOf(err) != errs.Unavailable || errs.From(err).Hint == "" {
		t.Fatal(err)
	}
	if err := l.leadOnce(t.Context(), 1); err != nil || !l.cfg.Keys.Has(l.currentID()) {
		t.Fatalf("%q %v", l.currentID(), err)
	}
	if _, err := l.SealEnv(t.Context(), map[string]string{"A": "a"}); err != nil {
		t.Fatal(err)
	}
}

func TestDecryptionFailuresAreReported(t *testing.T) {
	l := newLone(t, true)
	sealed, err := l.SealSecret(t.Context(), scopeHook("p"), "value")
	if err != nil {
		t.Fatal(err)
	}
	nowhere := IDOf([]byte("nowhere"))
	for name, c := range map[string]struct {
		code errs.Code
		err  error
	}{
		"another scope":      {errs.Invalid, second(l.OpenSecret(t.Context(), scopeHook("q"), sealed))},
		"a key nobody has":   {errs.KeyMissing, second(l.OpenSecret(t.Context(), scopeHook("p"), fsm.Sealed{Key: nowhere, Box: sealed.Box}))},
		"no key":             {errs.Invalid, second(l.OpenSecret(t.Context(), scopeHook("p"), fsm.Sealed{Key: "../x", Box: sealed.Box}))},
		"one of several":     {errs.Invalid, second(l.Env(t.Context(), map[string]fsm.Sealed{"A": sealed}))},
		"a credential":       {errs.NotFound, second(l.Credential(t.Context(), "gone"))},
		"a key for rotation": {errs.KeyMissing, second(l.resealAll(t.Context(), nowhere, 0))},
	} {
		if errs.CodeOf(c.err) != c.code || errs.From(c.err).Hint == "" || strings.Contains(c.err.Error(), "value\"") {
			t.Errorf("%s: %v", name, c.err)
		}
		if errs.Transient(c.err) != (c.code == errs.KeyMissing) {
			t.Errorf("%s: trying again may help: %v", name, errs.Transient(c.err))
		}
	}
	if c, err := l.Credential(t.Context(), ""); err != nil || c.Secret != "" {
		t.Errorf("%+v %v", c, err)
	}
	if env, err := l.SealEnv(t.Context(), nil); env != nil || err != nil {
		t.Error(env, err)
	}
}

func second[T any](_ T, err error) error { return err }

func TestKeyIsAcceptedOnlyUnderItsID(t *testing.T) {
	l, other := newLone(t, true), newLone(t, true)
	mux := http.NewServeMux()
	l.Serve(mux)
	key, err := other.cfg.Keys.Key(other.currentID())
	if err != nil {
		t.Fatal(err)
	}
	good := fmt.Sprintf(`{"key":"%s"}`, base64Of(key))
	for _, c := range []struct {
		method, id, body string
		status           int
	}{
		{"GET", other.currentID(), "", 503},
		{"PUT", l.currentID(), good, 400},
		{"PUT", other.currentID(), "{", 400},
		{"PUT", other.currentID(), `{"key":""}`, 400},
		{"PUT", other.currentID(), strings.Repeat(" ", 2000) + good, 413},
		{"PUT", other.currentID(), good, 204},
		{"PUT", other.currentID(), good, 204},
		{"GET", other.currentID(), "", 200},
	} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(c.method, "/keys/"+c.id, strings.NewReader(c.body)))
		text, err := io.ReadAll(w.Result().Body)
		if w.Code != c.status || err != nil || c.status >= 400 && bytes.Contains(text, []byte(base64Of(key))) {
			t.Errorf("%s %s %q: %d %s", c.method, c.id, c.body, w.Code, text)
		}
	}
}

func base64Of(b []byte) string { return base64.StdEncoding.EncodeToString(b) }
