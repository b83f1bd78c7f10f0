package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// bucket is a part of a bucket in an S3-compatible store.
type bucket struct {
	client *minio.Client
	name   string
	prefix string // of all names, "" or with a slash at the end
}

const (
	// requestBound is for one file, and listBound for the names of all.
	requestBound = 2 * time.Minute
	listBound    = 10 * time.Minute
	// roleBound is for asking the machine for credentials.
	roleBound = 5 * time.Second
	tries     = 3 // of each request
)

// openBucket opens https://HOST/BUCKET/PREFIX. Nothing is sent before the first use.
func openBucket(place string) (Store, error) {
	u, err := url.Parse(place)
	if err != nil {
		return nil, errors.New("the URL of the bucket cannot be read") // it may have a password
	}
	name, prefix, _ := strings.Cut(strings.Trim(u.Path, "/"), "/")
	switch {
	case u.User != nil:
		return nil, errors.New("credentials do not belong in the URL of a bucket: put them into AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	case u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || name == "" || u.RawQuery != "":
		return nil, errors.New("a bucket is named like https://s3.eu-central-1.amazonaws.com/BUCKET/PREFIX")
	}
	if prefix != "" {
		prefix += "/"
	}
	client, err := minio.New(u.Host, &minio.Options{
		Creds: credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{Client: &http.Client{Timeout: roleBound}},
		}),
		Secure:     u.Scheme == "https",
		MaxRetries: tries,
	})
	if err != nil {
		return nil, fmt.Errorf("bucket: %w", err)
	}
	return &bucket{client, name, prefix}, nil
}

// List finds the files below a directory.
func (b *bucket) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	return b.list(ctx, dir, true, func(o *minio.ObjectInfo) { found(strings.TrimPrefix(o.Key, b.prefix), o.Size) })
}

// Dirs returns the names of the directories in a directory.
func (b *bucket) Dirs(ctx context.Context, dir string) (names []string, err error) {
	err = b.list(ctx, dir, false, func(o *minio.ObjectInfo) {
		if below, is := strings.CutSuffix(o.Key, "/"); is {
			names = append(names, path.Base(below))
		}
	})
	slices.Sort(names)
	return names, err
}

// list calls found with what is in a directory. With whole that are all files below it.
func (b *bucket) list(ctx context.Context, dir string, whole bool, found func(o *minio.ObjectInfo)) error {
	ctx, cancel := context.WithTimeout(ctx, listBound)
	defer cancel()
	if dir != "" {
		dir += "/"
	}
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + dir, Recursive: whole}) {
		if o.Err != nil {
			return o.Err
		}
		found(&o)
	}
	return ctx.Err()
}

// Read returns the contents of a file. If they end too early it tries again: minio repeats only requests that
// get no answer, and a restore reads thousands of files.
func (b *bucket) Read(ctx context.Context, name string) (contents []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestBound)
	defer cancel()
	for range tries {
		if contents, err = b.read(ctx, name); !errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
	}
	return contents, err
}

func (b *bucket) read(ctx context.Context, name string) ([]byte, error) {
	o, err := b.client.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer o.Close()
	contents, err := io.ReadAll(io.LimitReader(o, maxFile+1))
	if err == nil && len(contents) > maxFile {
		err = fmt.Errorf("%w: %s has more than %d bytes", ErrDamaged, name, maxFile)
	}
	return contents, err
}

// Write makes a file. The store refuses it if it does not arrive as it was sent.
func (b *bucket) Write(ctx context.Context, name string, contents []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestBound)
	defer cancel()
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(contents), int64(len(contents)),
		minio.PutObjectOptions{ContentType: "application/octet-stream", DisableMultipart: true, SendContentMd5: true})
	return err
}

// Remove removes a file.
func (b *bucket) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestBound)
	defer cancel()
	return b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
}
