class CreateEntries < ActiveRecord::Migration[6.1]
  def change
    create_table(:entries) { |table| table.string :name }
  end
end
