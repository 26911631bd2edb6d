-- Whether the reader may see the live row `m`; `memories.viewer_arguments` gives the parameters.
memory_visible(m, :viewer, :policy, :group, :projects, :project, :confined, :user_id, :general, :all_users, :now,
               :with_superseded)
