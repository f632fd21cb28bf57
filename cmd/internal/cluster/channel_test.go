package cluster

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestMailSettings(t *testing.T) {
	changes, err := settingChanges([]string{"mail_server=mail.example.org:587", "mail_from=kontiki@example.org", "mail_credential="})
	want := map[string]any{"mail_server": "mail.example.org:587", "mail_from": "kontiki@example.org", "mail_credential": ""}
	if err != nil || !cmp.Equal(changes, want) {
		t.Errorf("%v, %v", changes, err)
	}
}
