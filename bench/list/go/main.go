// List serves pages of 20 articles, each with its author and its number of likes. It is written as a new user would, and not tuned.
package main

import (
	"errors"
	"fmt"
	"strings"

	hostd "hostd.local/sdk"
)

// User is a row of the table users.
type User struct {
	ID   uint32 `hostd:"key"`
	Name string
	Bio  string
}

// Article is a row of the table articles.
type Article struct {
	ID      uint32 `hostd:"key"`
	Title   string
	Summary string
	Tags    []string
	Created hostd.Timestamp
	Author  uint32
}

// Like is a row of the table likes.
type Like struct {
	User    uint32 `hostd:"key"`
	Article uint32 `hostd:"key"`
}

// Shown is an article on a page.
type Shown struct {
	ID      uint32
	Title   string
	Summary string
	Tags    []string
	Created hostd.Timestamp
	Author  User
	Likes   uint32
}

var (
	users     = hostd.NewTable[uint32, User]("users")
	articles  = hostd.NewTable[uint32, Article]("articles")
	likes     = hostd.NewTable[Like, Like]("likes")
	byArticle = likes.Index("by_article", "Article").Totals()
)

func init() {
	hostd.Register(hostd.Plugin{
		Name:    "list",
		Summary: "Pages of articles with authors and counts",
		Limits:  map[string]uint64{"fuel_per_command": 5_000_000_000, "memory_bytes_max": 256 << 20},
	})
	hostd.Write("fill", fill)
	hostd.Read("typed", typed, hostd.Route("GET /typed"))
}

// Adds 1000 articles from this id on, each with its author and three likes.
func fill(ctx *hostd.Context, args struct {
	From    uint32
	Created hostd.Timestamp
}) (hostd.None, error) {
	for id := args.From; id < args.From+1000; id++ {
		author := User{ID: id % 1000, Name: fmt.Sprintf("user %d", id%1000), Bio: "Gardener in Zürich"}
		article := Article{
			ID:      id,
			Title:   fmt.Sprintf("Notes, part %d", id),
			Summary: strings.Repeat("What grew this year. ", 8),
			Tags:    []string{"garden", "soil"},
			Created: args.Created,
			Author:  author.ID,
		}
		if err := errors.Join(users.Put(ctx, author), articles.Put(ctx, article)); err != nil {
			return hostd.None{}, err
		}
		for user := range uint32(3) {
			if err := likes.Put(ctx, Like{User: user, Article: id}); err != nil {
				return hostd.None{}, err
			}
		}
	}
	return hostd.None{}, nil
}

// Returns the 20 latest articles before this id.
func typed(view *hostd.View, args struct{ Before uint32 }) ([]Shown, error) {
	var page []Shown
	for article := range articles.Query(view).Before(args.Before).Reverse().Limit(20).All() {
		author, ok := users.Get(view, article.Author)
		if !ok {
			return nil, hostd.NotFound("the article %d has no author", article.ID)
		}
		page = append(page, Shown{
			ID:      article.ID,
			Title:   article.Title,
			Summary: article.Summary,
			Tags:    article.Tags,
			Created: article.Created,
			Author:  author,
			Likes:   uint32(byArticle.Query(view).Eq(article.ID).Count()),
		})
	}
	return page, nil
}

func main() {}
