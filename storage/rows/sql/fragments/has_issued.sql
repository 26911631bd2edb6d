-- Whether the feed `f` has issued a position in the history of this database.
(:position::bigint <= f.delivered AND NOT f.lost_numbers @> :position::bigint)
