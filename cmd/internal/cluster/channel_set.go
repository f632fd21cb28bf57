package cluster

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// envChannelURL is the environment variable that provides a channel's URL without a file or prompt.
const envChannelURL = "KONTIKI_CHANNEL_URL"

type channelSetCmd struct {
	app               *cli.App
	in                api.ChannelSet
	webhook           string
	webhookFile, chat string
}

func newChannelSet(a *cli.App) *cobra.Command {
	k := &channelSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <name>", Short: "Create or update a channel", Args: cobra.ExactArgs(1),
		Long: `Creates a notification channel, or updates the one with that name. Omitted options keep their values.

  --email       email addresses; requires the mail_server and mail_from settings
  --webhook     URL that receives signed JSON in the Standard Webhooks format.
                The signing key is printed only once
  --chat-file   file containing the secret URL of a chat service

Supported chat services are discord, googlechat, gotify, matrix, mattermost, ntfy, opsgenie, pagerduty, pushover, rocketchat, slack, teams
and telegram. Use the webhook URL that Slack, Discord, Teams, Google Chat or Mattermost issued, or a URL in the formats at
https://shoutrrr.nickfedor.com/services/overview/

A URL that contains a secret cannot be passed as an argument, because other users of the machine could see it. Provide it in a file, on
standard input (use "-" as the file name), or in the environment variable ` + envChannelURL + `.

Events:

  alerts     an alert opened, became more severe, or was resolved
  deployed   a deployment went live, or keeps failing after it went live
  failed     a deployment failed

Messages are grouped, and retried until they are delivered.`,
		Example: `  kontiki channel set ops --email ops@example.org
  kontiki channel set pager --webhook https://hooks.example.org/kontiki --events alerts
  kontiki channel set team --chat-file slack-url --project shop --events deployed,failed`,
		RunE: func(c *cobra.Command, args []string) error { return k.run(c.Context(), args[0]) },
	}
	f := c.Flags()
	f.StringSliceVar(&k.in.To, "email", nil, "send email to these `addresses`")
	f.StringVar(&k.webhook, "webhook", "", "send signed webhooks to this `URL`")
	f.StringVar(&k.webhookFile, "webhook-file", "", "`file` with a webhook URL that contains a secret, - for standard input")
	f.StringVar(&k.chat, "chat-file", "", "`file` with the URL of a chat service, - for standard input")
	f.StringVar(&k.in.Project, "project", "", "only send events for this project")
	f.StringSliceVar(&k.in.Events, "events", nil, "`events` to send: alerts, deployed, failed; all by default")
	f.BoolVar(&k.in.NewKey, "new-key", false, "generate a new signing key")
	return c
}

func (k *channelSetCmd) run(ctx context.Context, name string) error {
	if err := k.target(name); err != nil {
		return err
	}
	c, err := k.app.Client()
	if err != nil {
		return err
	}
	created, err := c.SetChannel(ctx, name, k.in)
	if e := errs.From(err); e != nil && e.Field == "kind" && k.in.Kind == "" {
		return cli.Usage("kontiki channel set "+name+" --email ops@example.org", "channel %q does not exist yet: specify its destination", name)
	}
	if err != nil {
		return err
	}
	if k.app.JSON {
		return k.app.PrintJSON(created)
	}
	k.app.Say("channel %s notifies %s of these events: %s\n  next: kontiki channel test %s", created.Name, channelTo(created.Channel), strings.Join(created.Events, ", "), created.Name)
	if created.SigningKey == "" {
		return nil
	}
	k.app.Say("receivers verify webhooks with this key, which is shown only once:")
	_, err = fmt.Fprintln(k.app.Out, created.SigningKey)
	return err
}

// target sets the channel's destination from the flags. It is optional for an existing channel.
func (k *channelSetCmd) target(name string) (err error) {
	given := 0
	for _, is := range []bool{len(k.in.To) > 0, k.webhook != "", k.webhookFile != "", k.chat != ""} {
		if is {
			given++
		}
	}
	if given > 1 {
		return cli.Usage("kontiki channel set "+name+" --email ops@example.org", "a channel has one destination: specify only one of --email, --webhook, --webhook-file and --chat-file")
	}
	env := input.Trim(k.app.Getenv(envChannelURL))
	switch {
	case len(k.in.To) > 0:
		k.in.Kind = fsm.ChannelEmail
	case k.webhook != "":
		k.in.Kind, k.in.URL = fsm.ChannelWebhook, k.webhook
	case k.webhookFile != "":
		k.in.Kind = fsm.ChannelWebhook
		k.in.URL, err = k.app.Secret(k.webhookFile, "URL", false)
	case k.chat != "":
		k.in.Kind = fsm.ChannelChat
		k.in.URL, err = k.app.Secret(k.chat, "URL", false)
	case env != "":
		k.in.Kind, k.in.URL = fsm.ChannelChat, env
		if strings.HasPrefix(env, "https://") || strings.HasPrefix(env, "http://") {
			k.in.Kind = fsm.ChannelWebhook
		}
	}
	return err
}
