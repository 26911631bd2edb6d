-- A retired agent keeps its row, since its shared memories keep their author.
ALTER TABLE agents ADD retired boolean NOT NULL DEFAULT false;
