package config

import (
	"errors"
	"strings"
	"time"
)

// Backup says where the master saves the log of the cluster, and what is kept there.
type Backup struct {
	To         string        // a folder, or the URL of a bucket; "" for no backups
	Every      time.Duration // between two whole states
	Keep       time.Duration // how far back the backups go, 0 for ever
	Recipients string        // age keys of those who can read them, separated by spaces; "" for plain text
}

const groupBackup = "Backups"

var backupDirectives = []Directive{
	{
		Name: "backup-to", Group: groupBackup, Common: true,
		Short: "Where the master saves backups: a folder, or a bucket of an S3-compatible store.",
		Long: "A bucket is named by its URL, with the region's host and a prefix if you like: `https://s3.eu-central-1.amazonaws.com/BUCKET/PREFIX`. " +
			"Its credentials are in the environment variables `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, in the file `~/.aws/credentials` or the one that `AWS_SHARED_CREDENTIALS_FILE` names, or come from the machine's role. " +
			"A folder should be the same for all nodes, such as one on a file server. The log is saved every 10 seconds, or when it has grown by 8 MiB. See [the runbook](runbook.md#back-up-restore-move).",
		kind: texts("folder or URL", func(c *Config) *string { return &c.Backup.To }, checkOptionalPath),
	},
	{
		Name: "backup-every", Group: groupBackup, Default: "24h",
		Short: "How much time lies between two whole states in a backup.",
		Long:  "The log covers every second between them. More states make a restore faster, and take more space.",
		kind:  durations(func(c *Config) *time.Duration { return &c.Backup.Every }, time.Minute, maxKeep),
	},
	{
		Name: "backup-keep", Group: groupBackup, Default: "168h",
		Short: "How far back the backups go.",
		Long:  "Older files are removed after each whole state. `0s` keeps everything.",
		kind:  durations(func(c *Config) *time.Duration { return &c.Backup.Keep }, 0, maxKeep),
	},
	{
		Name: "backup-recipient", Group: groupBackup, Common: true,
		Short: "The age key for which backups are encrypted.",
		Long:  "It is the public key, which begins with `age1`; several are separated by spaces. `age-keygen` makes one. The nodes never have the key that decrypts a backup: keep that in another place. Without a recipient the backups are in plain text.",
		kind:  texts("age1…", func(c *Config) *string { return &c.Backup.Recipients }, checkRecipients),
	},
}

// checkRecipients refuses what is no public key, such as the secret one.
func checkRecipients(words string) error {
	for word := range strings.FieldsSeq(words) {
		if !strings.HasPrefix(word, "age1") {
			return errors.New("a public age key is needed: it begins with age1")
		}
	}
	return nil
}
