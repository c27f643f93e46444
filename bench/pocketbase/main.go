// Command pocketbase is PocketBase with the rows of bench/plugins/list. Its arguments are a directory, an address, the number of articles,
// and their time.
//
// The page is a view collection, so it takes one query. With `expand`, the authors and the likes would take two more.
package main

import (
	"log"
	"os"
	"strconv"

	"github.com/pocketbase/dbx"
	"github.com/pocketbase/pocketbase"
	"github.com/pocketbase/pocketbase/apis"
	"github.com/pocketbase/pocketbase/core"
	"github.com/pocketbase/pocketbase/tools/types"
)

// An id of PocketBase is text, so the articles are sorted by a field of their own.
const page = `
	SELECT a.id, a.number, a.title, a.summary, a.tags, a.created, a.author, u.name, u.bio,
		CAST((SELECT count(*) FROM likes l WHERE l.article = a.id) AS INT) AS likes
	FROM articles a JOIN authors u ON u.id = a.author`

var rows = []string{
	`WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 999)
	INSERT INTO authors (id, name, bio) SELECT i, 'user ' || i, 'Gardener in Zürich' FROM n`,
	`WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < {:articles})
	INSERT INTO articles (id, number, title, summary, tags, created, author)
	SELECT i, i, 'Notes, part ' || i, replace('........', '.', 'What grew this year. '), '["garden","soil"]', {:created}, i % 1000 FROM n`,
	`INSERT INTO likes (fan, article) SELECT column1, id FROM articles, (VALUES (0), (1), (2))`,
	`ANALYZE`,
}

func main() {
	if err := run(os.Args[1], os.Args[2], os.Args[3], os.Args[4]); err != nil {
		log.Fatal(err)
	}
}

func run(dir, address, articles, created string) error {
	count, err := strconv.Atoi(articles)
	if err != nil {
		return err
	}
	time, err := types.ParseDateTime(created)
	if err != nil {
		return err
	}
	app := pocketbase.NewWithConfig(pocketbase.Config{DefaultDataDir: dir})
	if err := app.Bootstrap(); err != nil {
		return err
	}
	if err := app.RunAllMigrations(); err != nil {
		return err
	}
	// By default, it writes a row for each request. The other systems log none.
	app.Settings().Logs.MaxDays = 0
	if err := app.Save(app.Settings()); err != nil {
		return err
	}
	if err := declare(app); err != nil {
		return err
	}
	for _, statement := range rows {
		if _, err := app.DB().NewQuery(statement).Bind(dbx.Params{"articles": count, "created": time.String()}).Execute(); err != nil {
			return err
		}
	}
	app.OnServe().BindFunc(func(event *core.ServeEvent) error {
		// The installer would open a browser.
		event.InstallerFunc = nil
		return event.Next()
	})
	return apis.Serve(app, apis.ServeConfig{HttpAddr: address})
}

func declare(app core.App) error {
	authors := core.NewBaseCollection("authors")
	authors.Fields.Add(&core.TextField{Name: "name"}, &core.TextField{Name: "bio"})

	articles := core.NewBaseCollection("articles")
	articles.Fields.Add(&core.NumberField{Name: "number", OnlyInt: true}, &core.TextField{Name: "title"}, &core.TextField{Name: "summary"},
		&core.JSONField{Name: "tags"}, &core.DateField{Name: "created"}, &core.RelationField{Name: "author", CollectionId: authors.Id})
	articles.AddIndex("by_number", true, "number", "")

	likes := core.NewBaseCollection("likes")
	likes.Fields.Add(&core.RelationField{Name: "fan", CollectionId: authors.Id},
		&core.RelationField{Name: "article", CollectionId: articles.Id})
	likes.AddIndex("by_article", true, "article, fan", "")

	view := core.NewViewCollection("page")
	view.ViewQuery, view.ListRule = page, types.Pointer("")
	for _, collection := range []*core.Collection{authors, articles, likes, view} {
		if err := app.Save(collection); err != nil {
			return err
		}
	}
	return nil
}
