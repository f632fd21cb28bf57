package cluster

import (
	"fmt"
	"testing"
)

func TestSettingsAcceptCommonValues(t *testing.T) {
	got, err := settingChanges([]string{"keep_logs=14d", "sources.limit=2g", "alerts.disk_low=15%", "base_domain=Bücher.Example.org.", "backup_volumes=True",
		"on_demand=false", "backup_at=2:30", "backup_endpoint= s3.example.org\n"})
	const want = "map[alerts:map[disk_low:15] backup_at:02:30 backup_endpoint:https://s3.example.org backup_volumes:true base_domain:xn--bcher-kva.example.org " +
		"keep_logs:336h0m0s on_demand:off sources:map[limit:2147483648]]"
	if fmt.Sprint(got) != want || err != nil {
		t.Errorf("%v, %v", got, err)
	}
}
