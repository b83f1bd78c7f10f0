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

// bucket is a Store that keeps its files under a prefix in an S3-compatible bucket.
type bucket struct {
	client *minio.Client
	name   string
	prefix string // empty or ending in a slash
}

const (
	// requestTimeout applies to a request for a single file, and listTimeout to a whole listing.
	requestTimeout = 2 * time.Minute
	listTimeout    = 10 * time.Minute
	// roleTimeout applies to fetching IAM role credentials.
	roleTimeout = 5 * time.Second
	tries       = 3 // attempts per request
)

// openBucket opens https://HOST/BUCKET/PREFIX without sending a request.
func openBucket(target string) (Store, error) {
	u, err := url.Parse(target)
	if err != nil {
		return nil, errors.New("invalid bucket URL") // omit err, which may contain a password
	}
	name, prefix, _ := strings.Cut(strings.Trim(u.Path, "/"), "/")
	switch {
	case u.User != nil:
		return nil, errors.New("the bucket URL must not contain credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || name == "" || u.RawQuery != "":
		return nil, errors.New("the bucket URL must have the form https://s3.eu-central-1.amazonaws.com/BUCKET/PREFIX")
	}
	if prefix != "" {
		prefix += "/"
	}
	client, err := minio.New(u.Host, &minio.Options{
		Creds: credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{Client: &http.Client{Timeout: roleTimeout}},
		}),
		Secure:     u.Scheme == "https",
		MaxRetries: tries,
	})
	if err != nil {
		return nil, fmt.Errorf("bucket: %w", err)
	}
	return &bucket{client, name, prefix}, nil
}

func (b *bucket) List(ctx context.Context, dir string, found func(name string, size int64)) error {
	return b.list(ctx, dir, true, func(o *minio.ObjectInfo) { found(strings.TrimPrefix(o.Key, b.prefix), o.Size) })
}

func (b *bucket) Dirs(ctx context.Context, dir string) (names []string, err error) {
	err = b.list(ctx, dir, false, func(o *minio.ObjectInfo) {
		if below, is := strings.CutSuffix(o.Key, "/"); is {
			names = append(names, path.Base(below))
		}
	})
	slices.Sort(names)
	return names, err
}

func (b *bucket) list(ctx context.Context, dir string, recursive bool, found func(o *minio.ObjectInfo)) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	if dir != "" {
		dir += "/"
	}
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + dir, Recursive: recursive}) {
		if o.Err != nil {
			return o.Err
		}
		found(&o)
	}
	return ctx.Err()
}

// Read implements Store. It retries truncated responses, because a restore reads thousands of files
// and the minio client only retries requests that get no response.
func (b *bucket) Read(ctx context.Context, name string) (contents []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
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
		err = fmt.Errorf("%w: %s exceeds the maximum file size of %d bytes", ErrCorrupt, name, maxFile)
	}
	return contents, err
}

// Write implements Store. The server rejects the upload if its checksum does not match.
func (b *bucket) Write(ctx context.Context, name string, contents []byte) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(contents), int64(len(contents)),
		minio.PutObjectOptions{ContentType: "application/octet-stream", DisableMultipart: true, SendContentMd5: true})
	return err
}

func (b *bucket) Remove(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
}
