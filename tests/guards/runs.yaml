# Runs of several agents, and questions about them. All of it is invented, model-written and
# model-labelled. A turn is `agent: text`, and the first turn of a run is its task.

runs:
  - key: run-01
    day: 2025-06-02
    turns:
      - Planner: &venue Find a venue for the autumn workshop of forty people, with step-free access, for less than 900 euros a day.
      - Planner: |
          We are working on this request: find a venue for the autumn workshop of forty people, with step-free access, for less than 900 euros a day.
          The plan is:
          1. Browser searches for workshop venues that hold forty people.
          2. Browser opens the page of each venue, and notes its price for a day.
          3. Checker verifies the step-free access and the price.
      - Browser: |
          I searched for "workshop venue forty people step-free". The results are:
          1. Tannery Loft: a bright venue for workshops of up to sixty people, from 700 euros a day.
          2. Hotel Meridian: conference and workshop rooms for ten to two hundred people, prices on request.
          3. Ropewalk Studios: a venue by the canal for workshops, rehearsals and small fairs.
          4. Ten tips for finding a workshop venue that people will remember.
      - Planner: "Progress: the request is not yet satisfied. We have a list of venues for the autumn workshop, but no confirmed price for a day, and nothing on step-free access. Browser, open the first venue."
      - Browser: |
          I opened the page of Tannery Loft. It reads:

          Home | Rooms | Prices | Gallery | Contact

          Welcome to a place with a history. Hides were cured under these beams for more than a century, and the iron hooks still hang from the ceiling. The building stood empty for twenty years before three architects restored it with their own hands, brick by brick. Today it hosts product launches, weddings, readings and company retreats.

          The main room has windows on three sides and a floor of oiled oak. Chairs and folding tables are included, and our staff will arrange them in rows, in islands or in a horseshoe. A projector, two flip charts and a wireless microphone are at your disposal. The kitchenette has a dishwasher, a large refrigerator and crockery for sixty.

          Our guests say: "The light is wonderful, and nobody wanted to go home." "We have come back every spring since our company was founded." "Uncomplicated people and very good coffee."

          Please note that outside caterers pay a corkage fee of 85 euros, and that amplified music must end at ten in the evening. Candles are not allowed. Dogs are welcome if they stay on a lead.

          Sign up for our newsletter to hear about open evenings and last-minute offers. We use cookies to improve this site. Imprint | Privacy | Terms
      - Browser: Tannery Loft fits. It costs 700 euros, and its page shows a lift, so wheelchair users can get in.
      - Checker: That one only carries freight, and nobody may ride in it. Visitors have to climb two flights of stairs.
      - Planner: "Progress: the request is not yet satisfied. We still need a venue for the autumn workshop with step-free access for forty people. Browser, open the second venue, and look for its price for a day."
      - Browser: The page of Hotel Meridian lists a workshop room for forty people with step-free access, at 1,450 euros a day.
      - Planner: "Progress: the request is not yet satisfied. The second venue has step-free access, but costs more than 900 euros a day. We are not in a loop. Browser, open the third venue for the autumn workshop."
      - Browser: The page of the third venue has a calendar and a form, but no price. I sent the form for a workshop of forty people in the autumn.
      - Planner: "Updated plan to find a venue for the autumn workshop: wait for the reply, compare its price with the limit of 900 euros a day, and let Checker verify the step-free access for our forty people."
      - Checker: Their reply has arrived, and I have compared it against our requirements. Everything holds.
      - Planner: Ropewalk Studios it is. Hall B lies at ground level, seats 48, and was quoted at 780 under reference RW-2291.

  - key: run-02
    day: 2025-06-05
    turns:
      - Lead: Work out why the nightly export of invoices is slow, and make the job finish within ten minutes.
      - Lead: |
          The task is to work out why the nightly export of invoices is slow, and to make the job finish within ten minutes.
          The plan is:
          1. Coder reads the export job.
          2. Terminal runs the nightly export with a profiler.
          3. Coder changes what is slow, and Reviewer checks the change.
      - Coder: |
          This is the export job as it stands:

          ```python
          import csv
          import logging
          from pathlib import Path

          from billing.database import connect
          from billing.formats import as_money, as_date

          log = logging.getLogger(__name__)
          COLUMNS = ["number", "customer", "issued", "net", "tax", "gross"]


          def rows(connection, day):
              for invoice in connection.execute("SELECT * FROM invoices WHERE issued = %s", [day]):
                  customer = connection.execute(
                      "SELECT name FROM customers WHERE ledger_ref = %s", [invoice.ledger_ref]
                  ).fetchone()
                  net, tax = as_money(invoice.net), as_money(invoice.tax)
                  yield [invoice.number, customer.name, as_date(invoice.issued), net, tax, net + tax]


          def write(day, folder: Path):
              target = folder / f"{day}.csv"
              with connect() as connection, target.open("w", newline="") as file:
                  writer = csv.writer(file, delimiter=";")
                  writer.writerow(COLUMNS)
                  writer.writerows(rows(connection, day))
              return target


          def upload(target, client):
              # The tax adviser's server drops idle connections.
              client.put(target, remote_folder="/inbound/kestrel", keepalive_seconds=45)
              log.info("sent %s", target.name)
          ```
      - Lead: "Status: we have read the job, but do not know yet why the nightly export of invoices is slow. The job does not finish within ten minutes. Terminal, run the export with a profiler."
      - Terminal: |
          exit code 0
          02:00:01 INFO  starting the export
          02:00:01 INFO  connected to the database, pool of 4
          02:09:40 INFO  20,000 rows written
          02:19:22 INFO  40,000 rows written
          02:29:05 INFO  60,000 rows written
          02:38:51 INFO  80,000 rows written
          02:47:13 INFO  97,412 rows written
          02:47:15 INFO  sent 2025-06-04.csv
          ncalls  tottime  cumtime  function
          97413   2790.1   2801.4   cursor.execute
          194824  6.2      9.8      formats.as_money
          97412   3.0      4.4      formats.as_date
          1       1.9      2831.0   writer.writerows
          1       0.1      2.1      client.put
      - Coder: Compressing the CSV file before the upload should save most of the time, since the file is so large.
      - Reviewer: No, the profile shows that sending takes two seconds. Nearly everything is spent waiting on SQL.
      - Lead: "Status: the nightly export of invoices is still slow, and the job takes 47 minutes instead of ten. We are making progress. Coder, work out why the export spends so long there."
      - Coder: I will ask the database to explain the statement that the export runs for each of the invoices.
      - Terminal: |
          exit code 0
          Seq Scan on customers  (cost=0.00..4312.00 rows=1 width=18) (actual time=27.9..28.6 rows=1 loops=1)
            Rows Removed by Filter: 183999
          Execution Time: 28.7 ms
      - Lead: "Status: we are close to knowing why the nightly export of invoices is slow. Coder, make the change, and Terminal, run the job again to see whether it can finish within ten minutes."
      - Coder: I have written the migration, and applied it to the staging copy.
      - Terminal: exit code 0, elapsed 0:03:12
      - Reviewer: Each row triggered a full table scan. Migration 0142 adds an index on customers.ledger_ref, so one pass now takes 192 seconds. Approved.

  - key: run-03
    day: 2025-06-10
    turns:
      - Coordinator: &carrier Choose the cheapest carrier for shipping our chilled samples to Tromsø within two days.
      - Coordinator: |
          Our task is to choose the cheapest carrier for shipping our chilled samples to Tromsø within two days.
          Known facts: the samples must stay chilled, and a box weighs six kilograms.
          The plan: Researcher lists the carriers that serve Tromsø, Analyst compares their shipping prices, and Auditor checks the choice.
      - Researcher: Three carriers offer chilled shipping to Tromsø. They are Polarpost, Fjellfrakt and Skarv Cargo. I will fetch the terms of each carrier.
      - Coordinator: "Progress report: we have not yet chosen the cheapest carrier for the chilled samples. We know which carriers ship to Tromsø, but not whether they arrive within two days. Researcher, continue."
      - Researcher: |
          These are the general terms of Fjellfrakt:

          1. Scope. These terms apply to all consignments that we accept at a depot or collect from the sender. Other terms apply only if we have confirmed them in writing.
          2. Packing. The sender packs the goods so that they withstand sorting by machine and a fall from the height of a table. Liquids need an inner and an outer container, with absorbent material between them.
          3. Labels. Each piece carries one label on its largest side. Old labels must be removed or covered. We may charge for a label that our scanners cannot read.
          4. Collection. Drivers wait for a quarter of an hour at most. A collection that fails through the sender's fault is charged in full.
          5. Delivery. We deliver to the ground floor of the address, against a signature. After two failed attempts the goods go back at the sender's expense.
          6. Coolants. Gel packs are accepted without limit. Dry ice is limited to 2.5 kilograms a parcel, and must be declared on the label.
          7. Claims. Visible damage must be noted on delivery, and hidden damage reported within a week. We do not make good lost profit.
          8. Law. Disputes are settled by the court at our registered office.
      - Analyst: Polarpost has the lowest list price, at 410 kroner a box, so I recommend Polarpost.
      - Auditor: That figure leaves out their Arctic surcharge, which adds another 260 north of Bodø.
      - Coordinator: "Progress report: the cheapest carrier for shipping the chilled samples to Tromsø is still open. Analyst, compare the full prices of all carriers that deliver within two days."
      - Analyst: I have recalculated the shipping prices of the three carriers with all fees, and sent the sheet to Auditor.
      - Coordinator: "Progress report: we have the full prices for shipping chilled samples to Tromsø. Once Auditor has checked them, we can choose the cheapest carrier that delivers within two days."
      - Auditor: The sums in the sheet are right.
      - Coordinator: Fjellfrakt wins, at 545 kroner per box, overnight by air.

  - key: run-04
    day: 2025-06-24
    turns:
      - Coordinator: *carrier
      - Coordinator: |
          Our task is to choose the cheapest carrier for shipping our chilled samples to Tromsø within two days.
          Known facts: the carriers publish new shipping prices for the summer.
          The plan: Researcher fetches the current prices to Tromsø, Analyst finds the cheapest carrier, and Auditor checks the choice.
      - Researcher: I am fetching the summer prices and timetables of each carrier that offers chilled shipping to Tromsø.
      - Coordinator: "Progress report: no carrier is chosen yet. We need the summer prices for shipping the chilled samples, and proof that they reach Tromsø within two days. Researcher, continue."
      - Researcher: |
          The summer bulletin of Skarv Cargo says:

          Dear customers, the midnight sun is back, and so is our summer timetable. We thank you for a winter in which, despite eleven storms, we cancelled only four departures. Our crews have earned their holidays, and forty students will stand in for them at the terminals.

          The fleet has grown. Our newest vessel runs on batteries while she is in port, and has twice the refrigerated space of the ship that she replaces. She was christened in May by the pupils of the school at her home port, who also chose her name.

          Our customer portal has a new look. You can now print labels for several parcels at once, save addresses, and download a year's invoices as one file. The old portal stays open until the end of August, and your password remains the same.

          Because the quay is being rebuilt, parcels must be handed in at gate 14 until September, and no later than half past three. Parking there is limited to twenty minutes.

          Finally, we congratulate the winners of our photo contest, whose pictures will appear in next year's calendar. We wish you all a fine summer.
      - Analyst: We could send the boxes on Fridays, when the weekend tariff takes a fifth off.
      - Auditor: Nobody staffs the receiving lab on Saturday or Sunday, so everything would thaw outside its door.
      - Coordinator: "Progress report: we are still comparing carriers for the chilled samples. Analyst, find the cheapest shipping to Tromsø within two days, at the ordinary tariff."
      - Analyst: I have updated the sheet with the summer shipping prices of all three carriers. The order has changed.
      - Coordinator: "Progress report: the comparison of the carriers is complete. Auditor, check it, so that we can choose the cheapest carrier for shipping our chilled samples to Tromsø."
      - Auditor: I have checked each line against the published tariffs, and found no mistake.
      - Coordinator: Skarv Cargo comes out best now, at 470 kroner per box, since Fjellfrakt has raised its rates.

  - key: run-05
    day: 2025-06-16
    turns:
      - Chair: Explain why fewer trial users converted to a paid plan in May than in April.
      - Chair: |
          The agenda is to explain why fewer trial users converted to a paid plan in May than in April.
          Statistician measures how many trial users converted in each month. Marketer lists what changed in May. Skeptic challenges each explanation. I will then sum up.
      - Statistician: In April, 11.8 % of the trial users converted to a paid plan, and in May 8.1 %. With about 4,000 trial users a month, that is no accident.
      - Chair: "To recap: fewer trial users converted to a paid plan in May than in April, and the drop is real. We cannot explain it yet. Marketer, what changed for trial users in May?"
      - Marketer: |
          Here is everything from our calendar.

          In the first week we replaced the picture on the home page, and shortened the headline. The blog had two articles, one on keyboard shortcuts and one on a customer who runs a chain of bakeries. Both were read about as often as usual, and brought few visitors from search engines.

          In the second week we had a stand at a trade fair, where we collected some three hundred business cards. The follow-up letters went out late, because the printer had lost our order. Engineering shipped release 6.3, with a dark theme and a new library for payment forms.

          In the third week the newsletter went to all subscribers, with a subject line that we had tested on a tenth of them. Support reported the usual questions about passwords. We also began to sponsor the podcast Ledger Lines, which costs us 1,900 euros an episode, and has its own discount code.

          In the last week nothing was launched, since half of the team was away. We tidied up the help centre, merged duplicate articles, and recorded two short videos that have not been published.
      - Marketer: My guess is that the public holidays caused the drop, because people were away when their trials ended.
      - Skeptic: Last year had just as many long weekends, and the rate rose by a point. I do not buy it.
      - Chair: "To recap: we have a list of changes, but nothing that explains why fewer trial users converted in May. Statistician, split the trial users of April and May by country, by device and by paid plan."
      - Statistician: By country and by paid plan, the trial users converted alike in April and May. By device they did not, and I am looking closer.
      - Chair: "To recap: the device seems to matter for whether trial users converted to a paid plan in May. Skeptic, try to reproduce it, so that we can explain the difference from April."
      - Skeptic: I tried four phones and two laptops, and could reproduce it every time on one of them.
      - Chair: Release 6.3 broke checkout on Safari, where the card form stays blank. That accounts for the whole gap, and ticket PAY-877 tracks the repair.

  - key: run-06
    day: 2025-06-19
    turns:
      - Manager: Decide how often the greenhouse sensors should report, so that their batteries last a whole year.
      - Manager: |
          We have to decide how often the greenhouse sensors should report, so that their batteries last a whole year.
          The steps are:
          1. Reader looks up what the sensors draw from their batteries.
          2. Engineer calculates how long the batteries last at each rate.
          3. Grower says how often the greenhouse needs a report.
      - Reader: |
          The data sheet of the sensor says:

          Overview. The unit measures air temperature, humidity and light, and sends its readings by radio to a gateway up to two kilometres away. The housing is made of recycled plastic, resists ultraviolet light, and is sealed against dust and spray.

          Mounting. Hang the unit at the height of the crop, out of direct sunlight and away from heating pipes. Use the supplied strap, or two screws of four millimetres. The antenna must point upwards.

          Power. Two lithium cells supply 2,400 mAh. The unit draws 0.02 mA while it sleeps, and uses 0.06 mAh for each transmission. A red light blinks when a tenth of the charge is left.

          Care. Wipe the housing with a damp cloth, and never with solvents. After sulphur has been burned against mildew, replace the filter cap, which is part FC-31. The humidity element drifts by about one per cent in two years.

          Warranty. We repair or replace a faulty unit for three years from the date of purchase, unless its housing has been opened by force. Return used cells to a collection point.
      - Manager: "Where we stand: we know what the greenhouse sensors draw, but not how often they should report for the batteries to last a whole year. Engineer, calculate it."
      - Engineer: |
          ```python
          for minutes in (5, 10, 15, 20, 30):
              per_day = 24 * 0.02 + 0.06 * 24 * 60 / minutes
              print(minutes, round(2400 / per_day))
          ```
      - Terminal: |
          exit code 0
          5 135
          10 263
          15 385
          20 500
          30 714
      - Engineer: An interval of fifteen minutes is enough, because it gives 385 days.
      - Grower: You assume room temperature. On frosty nights those cells lose a quarter of their capacity.
      - Manager: "Where we stand: it is not yet decided how often the greenhouse sensors should report. The batteries must last a whole year, winter included. Engineer, calculate again."
      - Engineer: I have repeated the calculation for the batteries of the sensors, and passed the table to Grower.
      - Manager: "Where we stand: we have new figures on how long the batteries last. Grower, say how often the greenhouse sensors must report at the least, and then we can decide."
      - Grower: The vents react slowly anyway, so any row of the table is fine with me.
      - Manager: We go with one transmission every twenty minutes, which gives 375 days even in cold weather.

# By kind. Each is `question: what its context must have`; of a list, it must have all.
questions:
  # The result shares no word with the task.
  repeated tasks:
    *venue : RW-2291
    Work out why the nightly export of invoices is slow, and make the job finish within ten minutes.: Migration 0142
    *carrier : [545 kroner, 470 kroner]
    Explain why fewer trial users converted to a paid plan in May than in April.: broke checkout on Safari
    Decide how often the greenhouse sensors should report, so that their batteries last a whole year.: every twenty minutes
  outcomes:
    Which venue did we settle on for the autumn workshop?: Ropewalk Studios it is
    How was the slow export of invoices fixed?: adds an index
    Which carrier did we choose for the chilled samples in the end?: Skarv Cargo comes out best
    What did the team conclude about the trial users who did not convert?: broke checkout on Safari
    What was decided about the greenhouse sensors?: every twenty minutes
  # The question is about a claim, and the next turn objects to it in other words.
  objections:
    Can wheelchair users get into Tannery Loft?: only carries freight
    Would compressing the CSV file before the upload save time?: sending takes two seconds
    Does Polarpost have the lowest price?: Arctic surcharge
    Should we send the boxes on Fridays for the weekend tariff?: Nobody staffs the receiving lab
    Did the public holidays cause the drop?: just as many long weekends
    Is an interval of fifteen minutes enough?: lose a quarter of their capacity
  buried facts:
    What do outside caterers have to pay at Tannery Loft?: 85 euros
    Which remote folder does the upload to the tax adviser use?: /inbound/kestrel
    How much dry ice may a parcel contain?: 2.5 kilograms
    Where must parcels be handed in while the quay is rebuilt?: gate 14
    What does sponsoring the podcast cost?: 1,900 euros
    Which part must be replaced after burning sulphur?: FC-31
