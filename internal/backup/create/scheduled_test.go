package create

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/secret/credential"
)

type accessKey struct{ noSecrets }

func (accessKey) Credential(context.Context, string) (credential.Credential, error) {
	return credential.Credential{Username: "access", Secret: "secret"}, nil
}

func TestABackupIsMissingOnlyIfTheServiceConfirmsIt(t *testing.T) {
	c := &Creator{Replica: fsmtest.NewReplicated(t, 1).FSM, Secrets: accessKey{}}
	for _, tt := range []struct {
		code    string
		status  int
		missing bool
	}{{"NoSuchKey", http.StatusNotFound, true}, {"NoSuchBucket", http.StatusNotFound, true}, {"InvalidAccessKeyId", http.StatusForbidden, false}} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("location") {
				fmt.Fprint(w, "<LocationConstraint/>")
				return
			}
			w.WriteHeader(tt.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", tt.code)
		}))
		t.Cleanup(server.Close)
		if got := c.Missing(t.Context(), &fsm.Backup{Name: "backup", To: "s3://bucket/backups/", Service: server.URL}); got != tt.missing {
			t.Errorf("after %s, the backup is missing: %t", tt.code, got)
		}
	}
}
