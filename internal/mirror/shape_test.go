package mirror

import (
	"context"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"kontiki/internal/mirror/postgrestest"
)

var rewrite = flag.Bool("rewrite", false, "write migrations/shape.txt anew")

// The migrations create the schema that the mirror expects.
func TestSchemaMatchesTheMigrations(t *testing.T) {
	dsn := postgrestest.Shared(t).Schema(t).DSN()
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	if err := newMirror(t, newMachine(t), dsn).migrate(ctx, conn); err != nil {
		t.Fatal(err)
	}
	rows, err := conn.Query(ctx, shapeQuery, ownedTables)
	if err != nil {
		t.Fatal(err)
	}
	lines, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(lines)
	got := strings.Join(lines, "\n") + "\n"
	if *rewrite {
		if err := os.WriteFile("migrations/shape.txt", []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if diff := cmp.Diff(shape, got); diff != "" {
		t.Errorf("migrations/shape.txt is old, write it anew with -rewrite (-file +database):\n%s", diff)
	}
}
