package access

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/config/contexts"
)

func newContext(a *cli.App) *cobra.Command {
	var tokenFile string
	set := &cobra.Command{
		Use: "set", Short: "Store --server, --token and --ca in the context file", Args: cobra.NoArgs,
		Long: `Saves the cluster's address and your token for later commands. Omitted flags keep their stored values.

Node certificates are issued by the cluster's own CA: pass the fingerprint that kontiki init printed to --ca. It is not needed for an address
with a public certificate, such as the cluster's api_domain.

Use "--token-file -" to enter the token at a prompt or on standard input. Avoid --token, because other users of the machine can see its value.`,
		Example: `  kontiki context set --server https://10.0.0.1:7400 --ca … --token-file -
  kontiki context set --server https://kontiki.example.org --token-file token
  kontiki context set --context staging --server https://staging.example.org --token-file -`,
		RunE: func(c *cobra.Command, _ []string) error { return runContextSet(c.Context(), a, tokenFile) },
	}
	set.Flags().StringVar(&tokenFile, "token-file", "", "`file` with the API token, - to prompt for it")
	c := cli.Group("context", "Show, configure or switch the cluster that commands connect to", func(*cobra.Command, []string) error { return runContext(a) },
		set, newContextList(a), newContextUse(a), newContextRemove(a))
	c.Long = `Shows the cluster that commands connect to. The address, token and CA each come from a flag, the environment (KONTIKI_SERVER,
KONTIKI_TOKEN, KONTIKI_CA) or the context file, in that order. The token is not shown.

Each cluster can have a named context. Create one with kontiki login --context <name> or kontiki context set --context <name>. A command uses
the first of these that is set: --context, KONTIKI_CONTEXT (a name or file path), or the context selected with "kontiki context use". With
--context, KONTIKI_SERVER, KONTIKI_TOKEN and KONTIKI_CA are ignored.

Context files are in ~/.config/kontiki, or in %AppData%\kontiki on Windows. The context named "default" is stored in context.yaml.

While kontiki server --dev is running, interactive commands use that node unless flags or the environment specify a cluster, and print a
notice if the context file has another cluster. If the node does not respond, they fail instead of falling back to the other cluster. Commands
without a controlling terminal, such as cron jobs, use the context file. The file is not modified, and applies again once the node stops.

The peers, status and deploy commands save the addresses of the other nodes in the context file. These addresses are used when the first node is unreachable.`
	return c
}

func runContext(a *cli.App) error {
	x, err := a.Resolve()
	if err != nil {
		return err
	}
	file, err := a.Contexts().Path()
	if err != nil {
		return cli.ConfigError(err)
	}
	d, err := a.Dev()
	if err != nil {
		return err
	}
	name := a.ContextName
	if d != nil {
		name, file = "", d.File
	}
	token := "none"
	if x.Token != "" {
		token = "set"
	}
	if a.JSON {
		return a.PrintJSON(map[string]any{"name": name, "file": file, "servers": x.Servers, "token_set": x.Token != "", "ca": x.CA, "dev": d != nil})
	}
	rows := [][]string{{"name", cli.OrDash(name)}, {"file", file}, {"server", strings.Join(x.Servers, ", ")}, {"token", token}, {"ca", cli.OrDash(x.CA)}}
	if d != nil {
		rows = append(rows, []string{"node", "started by kontiki server --dev; used only while it is running"})
	}
	return a.Table(nil, rows)
}

func runContextSet(ctx context.Context, a *cli.App, tokenFile string) (err error) {
	if tokenFile != "" {
		if a.Access.Token != "" {
			return cli.Usage("kontiki context set --server https://… --ca … --token-file -", "--token and --token-file cannot be used together")
		}
		if tokenFile == "-" && a.Terminal {
			tokenFile = "" // prompt without echo
		}
		if a.Access.Token, err = a.Secret(tokenFile, "API token", false); err != nil {
			return err
		}
		a.Access = a.Access.Normalized()
	}
	if len(a.Access.Servers) == 0 && a.Access.Token == "" && a.Access.CA == "" {
		return cli.Usage("kontiki context set --server https://… --ca … --token-file -", "at least one of --server, --token and --ca is required")
	}
	x, err := a.LoadContext()
	if err != nil {
		return err
	}
	if len(x.Servers)+len(a.Access.Servers) == 0 && a.InNamedContext() {
		return cli.Usage("kontiki context set --context "+a.ContextName+" --server https://… --token-file -", "a new context requires --server")
	}
	if len(a.Access.Servers) > 0 {
		if err := a.CheckServerChange(x, a.Access); err != nil {
			return err
		}
		x.Servers = a.Access.Servers
	}
	if len(a.Access.Servers) > 0 || a.Access.CA != "" {
		x.Nodes = nil // the cached node addresses may belong to another cluster
	}
	if len(a.Access.Servers) > 0 && a.Access.CA == "" && x.CA != "" && (contexts.Context{Servers: a.Access.Servers, Roots: a.Roots}).IsPublic(ctx) {
		x.CA = "" // drop the stored cluster CA, which would reject the server's public certificate
		a.Say("%s has a publicly trusted certificate, so no CA fingerprint is needed", strings.Join(a.Access.Servers, ", "))
	}
	x.Token, x.CA = cmp.Or(a.Access.Token, x.Token), cmp.Or(a.Access.CA, x.CA)
	file, err := a.SaveContext(x)
	if err != nil {
		return err
	}
	a.Say("saved the context in %s", file)
	return nil
}
