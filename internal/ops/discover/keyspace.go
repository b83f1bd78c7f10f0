package discover

import (
	"context"
	"slices"
)

// Keyspace is a cluster or a sharded deployment. Its methods extend those of server to all shards.
type Keyspace struct {
	Masters []Conn               // one for each shard
	ShardOf func(key string) int // returns an index into Masters; nil if the cluster is not sharded
}

func (k Keyspace) prepare(ctx context.Context) (databases []int, err error) {
	for _, c := range k.Masters {
		more, err := server{c}.prepare(ctx)
		if err != nil {
			return nil, err
		}
		databases = append(databases, more...)
	}
	return slices.Compact(databases), nil // shards have only database 0
}

// scan continues with the next shard when visit returns false.
func (k Keyspace) scan(ctx context.Context, db int, prefix string, visit func(keys []string) (more bool, err error)) error {
	for _, c := range k.Masters {
		if err := (server{c}).scan(ctx, db, prefix, visit); err != nil {
			return err
		}
	}
	return nil
}

func (k Keyspace) fetch(ctx context.Context, keys []string, visit func(entry)) (skipped int, err error) {
	for i, c := range k.Masters {
		own := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return k.ShardOf != nil && k.ShardOf(key) != i })
		n, err := server{c}.fetch(ctx, own, visit)
		if err != nil {
			return 0, err
		}
		skipped += n
	}
	return skipped, nil
}

func (k Keyspace) dryRun(ctx context.Context, db int, scope []string) (sum counts, err error) {
	for _, c := range k.Masters {
		n, err := server{c}.dryRun(ctx, db, scope)
		if err != nil {
			return counts{}, err
		}
		sum = counts{sum.keys + n.keys, sum.owned + n.owned, sum.anonymous + n.anonymous, sum.unreadable + n.unreadable}
	}
	return sum, nil
}
