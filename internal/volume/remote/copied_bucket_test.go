package remote

import (
	"io"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
)

// copyCatalogs stores a generation's catalogs again after a delay, as a copy to another provider does.
func (c *cluster) copyCatalogs(generation string, after time.Duration) {
	c.clock.ahead.Store(int64(after))
	for _, key := range c.objects("/" + generation + "/") {
		o, err := c.GetObject("bucket", key, nil)
		must(c.t, err)
		content, err := io.ReadAll(o.Contents)
		must(c.t, err)
		c.overwrite(key, string(content))
	}
}

func TestACopiedBucketDoesNotHideALaterGeneration(t *testing.T) {
	c := newCluster(t)
	c.snapshot("db", "first")
	must(t, c.sync("db"))
	later := c.successor().State().Cluster().Generation
	c.copyCatalogs(later, time.Hour)
	c.copyCatalogs(c.State().Cluster().Generation, 2*time.Hour)
	if _, err := c.restored(c.Applied()).importSnapshots(""); errs.CodeOf(err) != errs.Conflict || !strings.Contains(err.Error(), later) {
		t.Errorf("the import returned %v", err)
	}
}

func TestACatalogThatIsOlderThanTheBackupIsReported(t *testing.T) {
	c := newCluster(t)
	for _, pack := range []string{"first", "second"} {
		c.snapshot("db", pack)
		must(t, c.sync("db"))
	}
	catalogs := c.objects("/" + catalogDir + "/")
	for want := range 2 {
		imported, err := c.restored(c.Applied()).importSnapshots("")
		must(t, err)
		if w := imported.Projects[0].Warnings; strings.Count(strings.Join(w, ""), "the backup lists snapshot 2") != want {
			t.Errorf("the warnings are %q, want %d about the catalog", w, want)
		}
		_, err = c.DeleteObject("bucket", catalogs[len(catalogs)-1])
		must(t, err)
	}
}
