-- Version 4. The settings can have level 3, and the summaries version 2 of their format. A point has the unit of its
-- latest readings, so that a change is noticed even if the point had no description in between.
ALTER TABLE points ADD COLUMN unit TEXT;
