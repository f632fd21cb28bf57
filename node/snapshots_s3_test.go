package node

import (
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/fsm/fsmtest"
	"kontiki/internal/secret"
	"kontiki/internal/volume/remote"
)

func TestRestoreReplacesTheAccessKey(t *testing.T) {
	keys, id, err := secret.Create(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	log := fsmtest.New(t, fsm.DefaultSettings(), fsm.Node{ID: "n1", ClusterAddr: "n1:1"})
	log.Must(t, fsm.ClusterLevel{Level: fsm.Level8}, fsm.SecretKey{Key: id})
	storage := &remote.Storage{State: log.State, Secrets: secret.NewSealer(secret.Config{Keys: keys, State: log.State})}
	o := RestoreOptions{S3AccessKey: "new", S3Secret: "new secret"}
	if err := o.replaceAccessKey(t.Context(), storage, log.Try); errs.CodeOf(err) != errs.Invalid {
		t.Errorf("without a credential: %v", err)
	}

	log.Must(t, fsm.CredentialSet{Name: "s3", Type: fsm.CredentialS3, Server: "s3.example.org", Username: "old", Secret: fsm.Sealed{Key: id, Box: []byte("old secret")}})
	settings := log.State().Settings()
	settings.BackupCredential, settings.SnapshotsTo = "s3", "s3://bucket/snapshots/"
	log.Must(t, fsm.SettingsPut{From: log.State().Cluster().ModifyIndex, Settings: settings})
	for _, o := range []RestoreOptions{o, {}} {
		if err := o.replaceAccessKey(t.Context(), storage, log.Try); err != nil {
			t.Fatal(err)
		}
		if c, err := storage.Secrets.Credential(t.Context(), "s3"); err != nil || c.Server != "s3.example.org" || c.Username != "new" || c.Secret != "new secret" {
			t.Errorf("the credential is %+v: %v", c, err)
		}
	}
}
